import { execFile } from 'node:child_process';
import { createReadStream, globSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import OpenAI, { toFile } from 'openai';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { isPrivateJob } from '#contract/jobs/private-job.ts';
import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { connect } from '#sdk/connect.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import type { Grid } from '#tests/support/grid.ts';
import { hubModel } from '#tests/support/hub-models.ts';
import { startProxyProcess } from '#tests/support/model-proxy.ts';
import { createVenv } from '#tests/support/python-venv.ts';
import { ffmpeg, madeOnceForSpeech, record, type Recording, speak, WHISPER_TINY } from '#tests/support/speech/recordings.ts';
import { wordErrorRate } from '#tests/support/speech/sentences.ts';
import { MODEL, speechWorkersOf, startSpeechGrid } from '#tests/support/speech/speech-grid.ts';

/** Transcription on a real grid, with whisper-tiny, synthesized speech and OpenAI's client. */

const PYTHON_CLIENT = 'openai==3.76.1';

let grid: Grid;
let openai: OpenAI;
/** One sentence, and several pieces with a long silence between two of them. */
let [short, long]: Recording[] = [];
const at = (name: string): string => path.join(grid.folder, name);
const clientOf = (apiKey: string): OpenAI => new OpenAI({ baseURL: `${grid.url}/v1`, apiKey, maxRetries: 0 });
const keyOf = async (name: string, role: string, tenant = 'default') => (await grid.client.createKey({ name, role, tenant })).key;
const upload = (file: string) => ({ model: MODEL, file: createReadStream(file), language: 'en' });
const transcribe = (file: string, more = {}, client = openai) => client.audio.transcriptions.create({ ...upload(file), ...more });
/** With two slots the engine has two threads, and calls back from both. */
const startAgent = async (name: string) => untilPresent(grid, [(await grid.startAgent(name, { dedicated: true, slots: 2 })).device]);

async function query<Row extends object>(text: string): Promise<readonly Row[]> {
  const database = await connectSql((await runningUrl(at('data'))) ?? '', 60_000);
  try {
    return await database.query<Row>(text);
  } finally {
    await database.close();
  }
}

/** The stored objects and the files of agents that name a private job, which its audio does, and the rows of such jobs. */
async function remains(): Promise<string[]> {
  const files = globSync(['data/objects/**', '*/{work,results}/**', '*/votes.journal'], { cwd: grid.folder }).filter((name) => {
    const stats = statSync(at(name), { throwIfNoEntry: false });
    return stats?.isFile() === true && stats.size < 20e6 && /c0a9c0de-5eec-8|captain/.test(readFileSync(at(name), 'latin1'));
  });
  const rows = await query<{ name: string }>(`
    select 'job' as name from jobs where id::text like 'c0a9c0de%' union all select 'input' from appended_shards
    union all select 'shard' from job_shards where job_id::text like 'c0a9c0de%' union all select 'chunk' from shard_chunks where job_id::text like 'c0a9c0de%'`);
  return [...files, ...rows.map(({ name }) => name)];
}
const untilErased = () => expect.poll(() => remains().catch(String), { timeout: 120_000, interval: 500 }).toEqual([]);

/** Starts the long recording, and returns when its first piece has arrived. Without a language, the others start only then. */
async function startLong(client = openai) {
  const stream = await client.audio.transcriptions.create({ ...upload(long.file), language: undefined, stream: true });
  const events = stream[Symbol.asyncIterator]();
  const first = await events.next();
  return { stream, first: first.value, rest: { [Symbol.asyncIterator]: () => events } };
}

beforeAll(async () => {
  grid = await startSpeechGrid();
  openai = clientOf(await keyOf('dictation', 'inference'));
  short = await record(at('short.wav'), 1);
  long = await record(at('long.wav'), 9, (n) => (n === 7 ? 40 : 0.4));
  await startAgent('one');
}, 900_000);
afterAll(() => endWithoutLeak(grid));

describe('OpenAI’s client', () => {
  it('transcribes and translates through the proxy, which lists no Whisper model to Ollama’s clients', async () => {
    const proxy = await startProxyProcess({ CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });
    onTestFinished(async () => void (await proxy.stop()));
    const local = new OpenAI({ baseURL: `${proxy.url}/v1`, apiKey: 'none', maxRetries: 0 });
    expect((await transcribe(short.file, {}, local)).text).toBe(short.text);
    const events = await Array.fromAsync(await local.audio.transcriptions.create({ ...upload(short.file), stream: true }));
    expect(events.at(-1)).toMatchObject({ type: 'transcript.text.done', text: short.text });
    // A translation has the same words, but the model may capitalize them differently.
    expect(wordErrorRate(short.text, (await local.audio.translations.create(upload(short.file))).text)).toBe(0);
    expect(await (await fetch(`${proxy.url}/api/tags`)).json()).toEqual({ models: [] });
  });

  it('gets the same text for the same file, whatever the worker has heard before', async () => {
    const sample = () => transcribe(short.file, { temperature: 1, response_format: 'verbose_json' });
    const first = await sample();
    for (let n = 0; n < 3; n++) expect(await sample()).toEqual(first);
  });

  it('gets every format', async () => {
    const plain = await transcribe(short.file, { language: undefined });
    expect(plain).toEqual({ text: short.text, usage: { type: 'duration', seconds: Math.ceil(short.seconds) } });
    expect(await transcribe(short.file, { response_format: 'text' })).toBe(`${short.text}\n`);
    expect(await transcribe(short.file, { response_format: 'srt' })).toMatch(/^1\n00:00:00,\d{3} --> 00:00:0\d,\d{3}\nThe captain .*\n\n$/);
    expect(await transcribe(short.file, { response_format: 'vtt' })).toMatch(
      /^WEBVTT\n\n00:00:00\.\d{3} --> 00:00:0\d\.\d{3}\nThe captain/,
    );
  });

  it('gets another language detected, and translated into English', async () => {
    await speak(at('spanish.wav'), 'Muchas gracias a todos. Estoy muy contento de estar aquí con mi familia.', 'es-419');
    const request = () => ({ model: MODEL, file: createReadStream(at('spanish.wav')), response_format: 'verbose_json' }) as const;
    const [spoken, translated] = [await openai.audio.transcriptions.create(request()), await openai.audio.translations.create(request())];
    expect(spoken).toMatchObject({ task: 'transcribe', language: 'spanish', text: expect.stringContaining('aquí con mi familia') });
    expect(translated).toMatchObject({ task: 'translate', language: 'english', text: expect.stringContaining('my family') });
  });

  it('works in Python too', async () => {
    const folder = await madeOnceForSpeech(PYTHON_CLIENT, async (draft) => (await createVenv(draft)).install(PYTHON_CLIENT));
    const script = `
import json, sys, openai
audio, given = openai.OpenAI(max_retries=0).audio, lambda: dict(model=sys.argv[1], file=open(sys.argv[2], "rb"))
timed = audio.transcriptions.create(**given(), language="en", response_format="verbose_json", timestamp_granularities=["word", "segment"])
events = list(audio.transcriptions.create(**given(), language="en", stream=True))
subtitles = audio.translations.create(**given(), response_format="srt")
print(json.dumps([timed.segments[0].text.strip(), timed.words[1].word.lower(), events[0].delta, events[-1].text, subtitles]))`;
    const env = { OPENAI_BASE_URL: openai.baseURL, OPENAI_API_KEY: openai.apiKey };
    const { stdout } = await promisify(execFile)(path.join(folder, '.venv/bin/python'), ['-c', script, MODEL, short.file], { env });
    expect(JSON.parse(stdout)).toEqual([
      short.text,
      'captain',
      short.text,
      short.text,
      expect.stringMatching(/^1\n00:00:00,.*\n.*old books/),
    ]);
  });

  it('gets the pieces of a long recording joined, with the times of its sentences and words', async () => {
    const more = { language: undefined, response_format: 'verbose_json', timestamp_granularities: ['word', 'segment'] };
    const { text, language, duration, segments, words } = (await transcribe(long.file, more)) as OpenAI.Audio.TranscriptionVerbose;
    expect(wordErrorRate(long.text, text)).toBeLessThan(4);
    expect([language, duration]).toEqual(['english', expect.closeTo(long.seconds, 1)]);
    expect(new Set(segments.map(({ seek }) => seek)).size).toBe(3);
    expect(segments.map(({ id }) => id)).toEqual([...segments.keys()]);
    const times = words.flatMap(({ start, end }) => [start, end]);
    expect(times).toEqual(times.toSorted((a, b) => a - b));
    const misplaced = long.sentences.filter(({ text: sentence, start, end }) => {
      const near = new Set(words.flatMap((word) => (word.start > start - 1 && word.end < end + 1 ? word.word.toLowerCase() : [])));
      return sentence.toLowerCase().match(/\w+/g).filter((word) => !near.has(word)).length > 2; // prettier-ignore
    });
    expect(misplaced).toEqual([]);
    expect(segments.at(-1).end).toBeCloseTo(long.seconds, 0);
  });

  it('follows the spelling of a prompt', async () => {
    const { text } = await transcribe(short.file, { prompt: 'The Kaptain has a bocks of old bookz. The Kaptain asked.' });
    expect(text).toContain('Kaptain');
  });

  it('lists the model as one that reads audio, and is refused by chat', async () => {
    expect(await openai.models.retrieve(MODEL)).toMatchObject({ kind: 'transcription', input_modalities: ['audio'] });
    const refusal = { status: 400, message: expect.stringContaining('only transcribes audio') };
    await expect(openai.chat.completions.create({ model: MODEL, messages: [{ role: 'user', content: 'a' }] })).rejects.toMatchObject(
      refusal,
    );
    await expect(openai.embeddings.create({ model: MODEL, input: 'a' })).rejects.toMatchObject(refusal);
    expect(await grid.corpgrid('models', 'load', MODEL)).toMatchObject({ code: 2, stderr: expect.stringContaining('transcribes audio') });
  });
});

describe('files', () => {
  const FORMATS = [
    ['wav', '-ar', '96000', '-ac', '6', '-c:a', 'pcm_s24le'],
    ['mp3', '-ar', '44100', '-ac', '2'],
    ['m4a', '-ar', '48000'],
    ['ogg', '-ar', '8000'],
    ['webm', '-ar', '48000', '-ac', '2'],
    ['flac', '-ar', '22050'],
    ['mp4', '-f', 'lavfi', '-i', 'color=size=64x64:rate=5', '-shortest', '-movflags', '+faststart'],
  ];
  const refusal = (status: number, param: string, text: RegExp) => ({ status, param, message: expect.stringMatching(text) });

  it.each(FORMATS)('transcribes %s, and on request what remains when it is cut off', async (extension, ...options) => {
    const [whole, cut] = [at(`whole.${extension}`), at(`cut.${extension}`)];
    await ffmpeg('-i', short.file, ...options, whole);
    const heard = await transcribe(whole);
    expect([wordErrorRate(short.text, heard.text) < 15, heard.warnings]).toEqual([true, undefined]);
    writeFileSync(cut, readFileSync(whole).subarray(0, Math.floor(statSync(whole).size * 0.6)));
    await expect(transcribe(cut)).rejects.toMatchObject(refusal(400, 'file', /cut off/));
    // This M4A file has its index at the end.
    const outcome = await transcribe(cut, { partial: true }).catch((error) => error);
    const remains = { text: expect.stringMatching(/captain/i), warnings: [expect.stringContaining('cut off')] };
    expect(outcome).toMatchObject(extension === 'm4a' ? refusal(400, 'file', /cut off/) : remains);
  });

  const MELODY = "aevalsrc='0.2*exp(-4*mod(t,0.5))*sin(2*PI*pow(2,8+mod(floor(t*2)*5,12)/12)*t)':s=16000";

  it('takes the language from the speech after music, and writes nothing for the music', async () => {
    await speak(at('spanish.wav'), 'Muchas gracias a todos. Estoy muy contento de estar aquí con mi familia.', 'es-419');
    const join = '[0]apad=pad_dur=6[a];[1]aresample=16000[b];[a][b]concat=v=0:a=1';
    await ffmpeg('-f', 'lavfi', '-i', `${MELODY}:d=35`, '-i', at('spanish.wav'), '-filter_complex', join, at('call.wav'));
    const { language, segments } = await transcribe(at('call.wav'), { language: undefined, response_format: 'verbose_json' });
    expect([language, segments[0].start > 40]).toEqual(['spanish', true]);
  });

  it('takes the default track, or the next one with sound, and is refused if others remain', async () => {
    const inputs = ['-f', 'lavfi', '-i', `${MELODY}:d=4`, '-f', 'lavfi', '-i', 'anullsrc=duration=4', '-i', short.file];
    await ffmpeg(...inputs, '-map', '0', '-map', '2', '-disposition:a:0', '0', '-disposition:a:1', 'default', at('default.mkv'));
    await expect(transcribe(at('default.mkv'))).rejects.toMatchObject(refusal(400, 'file', /beside track 2.*partial/));
    const { data, response } = await transcribe(at('default.mkv'), { response_format: 'text', partial: true }).withResponse();
    expect([data, response.headers.get('x-corpgrid-warning')]).toEqual([
      expect.stringMatching(/captain/i),
      expect.stringContaining('track 2'),
    ]);
    await ffmpeg(...inputs, '-map', '1', '-map', '2', at('second.mkv'));
    expect(await transcribe(at('second.mkv'))).toEqual({ text: expect.stringMatching(/captain/i), usage: expect.anything() });
  });

  it('takes an iPhone’s spatial audio for a copy of the stereo track', async () => {
    await ffmpeg('-i', short.file, '-map', '0', '-map', '0', '-c:a', 'aac', at('spatial.mov'));
    const file = readFileSync(at('spatial.mov'));
    file.write('apac', file.lastIndexOf('stsd') + 16);
    writeFileSync(at('spatial.mov'), file);
    expect(await transcribe(at('spatial.mov'))).toEqual({ text: expect.stringMatching(/captain/i), usage: expect.anything() });
  });

  it.each([
    ['opposite phases', 'pan=stereo|c0=c0|c1=-1*c0'],
    ['a second microphone in the room', 'pan=stereo|c0=c0|c1=0.2*c0,adelay=0|9'],
  ])('hears one voice once with %s', async (_name, filter) => {
    await ffmpeg('-i', short.file, '-af', filter, at('stereo.wav'));
    expect(wordErrorRate(short.text, (await transcribe(at('stereo.wav'))).text)).toBeLessThan(15);
  });

  it('hears two speakers who talk at once on their own channels', async () => {
    const [{ text: left }, { text: right, start, end }] = long.sentences;
    const merge = `[0]apad=whole_dur=9[a];[1]atrim=${start}:${end},asetpts=N/SR/TB,adelay=1500,apad=whole_dur=9[b];[a][b]amerge`;
    await ffmpeg('-i', short.file, '-i', long.file, '-filter_complex', merge, at('dialogue.wav'));
    expect(wordErrorRate(`${left} ${right}`, (await transcribe(at('dialogue.wav'))).text)).toBeLessThan(15);
  });

  it.each([
    ['5.1', 3],
    ['32C', 31],
  ])('hears a voice on one microphone of the layout %s', async (layout, channel) => {
    await ffmpeg('-i', short.file, '-af', `pan=${layout}|c${channel}=c0`, at('microphones.wav'));
    expect(wordErrorRate(short.text, (await transcribe(at('microphones.wav'))).text)).toBeLessThan(15);
  });

  it('transcribes a single word', async () => {
    await speak(at('yes.wav'), 'Yes.', 'en');
    expect((await transcribe(at('yes.wav'))).text).toMatch(/^yes\W*$/i);
  });

  it.each([
    ['silence', 'anullsrc=duration=45'],
    ['noise', 'anoisesrc=duration=45:color=pink:amplitude=0.1:seed=1'],
    ['music', `${MELODY}:d=20`],
    ['hum', 'sine=frequency=50:duration=45'],
    ['bursts of noise', "anoisesrc=duration=10:amplitude=0.2:seed=1,volume='lt(mod(t,2),0.6)':eval=frame"],
    ['a breath', 'anoisesrc=duration=0.8:amplitude=0.05:seed=900,bandpass=f=900:w=1,afade=t=in:d=0.4,afade=t=out:st=0.4:d=0.4'],
  ])('invents no text for %s', async (_name, source) => {
    await ffmpeg('-f', 'lavfi', '-i', source, at('quiet.wav'));
    expect(await transcribe(at('quiet.wav'))).toMatchObject({ text: '', warnings: [expect.stringContaining('No speech was found')] });
  });

  it('refuses an empty or non-audio file and an unknown language, and names the cause', async () => {
    await ffmpeg('-f', 'lavfi', '-i', 'color=size=64x64:duration=1', at('mute.mp4'));
    const noise = Buffer.from(Array.from({ length: 5_000 }, (_, n) => (n * n) % 251));
    for (const [bytes, cause] of [
      [Buffer.alloc(0), /is empty/],
      [Buffer.from('Minutes of the meeting\n'), /not audio or video, but text/],
      [noise, /not audio or video in a supported format/],
      [readFileSync(short.file).subarray(0, 20), /cut off/],
      [readFileSync(at('mute.mp4')), /no audio track/],
    ] as const) {
      const file = await toFile(bytes, 'meeting.wav');
      await expect(openai.audio.transcriptions.create({ model: MODEL, file })).rejects.toMatchObject(refusal(400, 'file', cause));
    }
    await expect(transcribe(short.file, { language: 'xx' })).rejects.toMatchObject(refusal(400, 'language', /'xx'/));
    await expect(transcribe(short.file, { language: 'yue' })).rejects.toMatchObject(refusal(400, 'language', /cantonese/));
    await expect(transcribe(at('mute.mp4'), { stream: true })).rejects.toMatchObject(refusal(400, 'file', /no audio track/));
  });
});

describe('the CLI and the SDK', () => {
  it('write text and subtitles, and go on after a bad file', async () => {
    expect(await grid.corpgrid('transcribe', MODEL, short.file, '--language', 'en')).toMatchObject({ code: 0, stdout: `${short.text}\n` });
    writeFileSync(at('notes.mp3'), 'no audio');
    const { code, stderr } = await grid.corpgrid('transcribe', MODEL, at('notes.mp3'), short.file, '--format', 'srt', '--out', at('subtitles')); // prettier-ignore
    expect([code, readdirSync(at('subtitles'))]).toEqual([2, ['short.srt']]);
    expect(stderr).toMatch(/notes\.mp3: The file is not audio/);
    expect(readFileSync(at('subtitles/short.srt'), 'utf8')).toContain(' --> ');
  });

  it('use a model that was quantized, and report progress', async () => {
    expect(await grid.corpgrid('models', 'pull', await hubModel(WHISPER_TINY, 'Q8_0'), '--name', 'small')).toMatchObject({ code: 0 });
    const fractions: number[] = [];
    const sdk = await connect({ url: grid.url, key: grid.adminKey });
    const options = { language: 'en', words: true, onProgress: ({ fraction }) => void fractions.push(fraction) };
    const { text, words } = await sdk.transcribe('small', short.file, options);
    expect([text, words.length, fractions[0], fractions.at(-1)]).toEqual([short.text, short.text.split(' ').length, 0, 1]);
  });
});

describe('a transcription', () => {
  it('counts towards the usage and the limits of its key', async () => {
    const client = clientOf(await keyOf('limited', 'inference', 'sales'));
    const { id } = (await grid.client.keys()).find(({ name }) => name === 'limited');
    await grid.client.setKeyLimits(id, { requestsPerMinute: 1, tokensPerMinute: null, monthlyTokens: null });
    await expect(transcribe(short.file, { language: 'xx' }, client)).rejects.toMatchObject({ status: 400 });
    await expect(transcribe(short.file, {}, client)).rejects.toMatchObject({ status: 429 });
    await transcribe(short.file, {}, clientOf(await keyOf('counted', 'submitter')));
    const counted = (await grid.client.keys()).find(({ name }) => name === 'counted');
    const usage = async () => (await grid.client.usage()).filter(({ apiKey }) => apiKey === counted.id);
    await expect
      .poll(usage, { timeout: 60_000 })
      .toMatchObject([{ model: MODEL, requests: 1, promptTokens: Math.ceil(short.seconds * 10) }]);
  });

  it('waits for the tokens of its key beyond the idle limit of its job, and must fit into the budget', async () => {
    const { id, key } = await grid.client.createKey({ name: 'slow', role: 'inference', tenant: 'default' });
    const tokens = Math.ceil(short.seconds * 10);
    await grid.client.setKeyLimits(id, { requestsPerMinute: null, tokensPerMinute: 2 * tokens, monthlyTokens: 5 * tokens });
    const sdk = await connect({ url: grid.url, key });
    await ffmpeg('-f', 'lavfi', '-i', `anullsrc=duration=${(2.5 * tokens) / 10}`, at('spender.wav'));
    await sdk.transcribe(MODEL, at('spender.wav'));
    // The bucket lacks 1.5 times the recording's tokens, which take 45 s to refill.
    const reasons = new Set<string>();
    const { text } = await sdk.transcribe(MODEL, short.file, { language: 'en', onProgress: ({ waiting }) => void reasons.add(waiting) });
    expect([text, [...reasons].join()]).toEqual([short.text, expect.stringContaining('limit of tokens a minute')]);
    await expect(transcribe(at('spender.wav'), {}, clientOf(key))).rejects.toMatchObject({ status: 429, code: 'insufficient_quota' });
  }, 180_000);

  it('is erased with the response, while the machine keeps the worker, the model and the environment', async () => {
    const workers = () => speechWorkersOf(grid.agents[0]);
    await transcribe(short.file);
    await untilErased();
    await expect.poll(() => grid.client.erasures({ device: grid.agents[0].device, open: true })).toEqual([]);
    expect(await grid.client.erasures({ limit: 1 })).toMatchObject([{ confirmed: 1, waiting: 0 }]);
    const before = workers();
    expect([before.length > 0, readdirSync(at('one/bundles')).length > 1]).toEqual([true, true]);
    await transcribe(short.file);
    expect(workers()).toEqual(before);
  });

  it('is no job that any key can list, read or depend on, and is erased when its client leaves', async () => {
    const { stream } = await startLong();
    const [{ id }] = await query<{ id: string }>("select id from jobs where state = 'running'");
    expect([isPrivateJob(id), (await remains()).length > 3]).toEqual([true, true]);
    expect((await grid.client.jobs()).filter((job) => job.id === id)).toEqual([]);
    const { paths } = (await grid.client.get('/api/openapi.json')) as { paths: Record<string, object> };
    const routes = Object.entries(paths).flatMap(([route, methods]) =>
      route.startsWith('/api/jobs/{id}') && 'get' in methods ? route : [],
    );
    expect(routes.length).toBeGreaterThan(15);
    for (const route of routes) {
      const query = { '/api/jobs/{id}/input': `?sha256=${'0'.repeat(64)}`, '/api/jobs/{id}/output-batch': '?shards=0' }[route] ?? '';
      const unknownJob = { code: 'NOT_FOUND', message: expect.not.stringContaining('has no uploaded input') };
      await expect(grid.client.get(route.replace('{id}', id).replace('{index}', '0') + query), route).rejects.toMatchObject(unknownJob);
    }
    await expect(grid.client.post(`/api/jobs/${id}/results`, {})).rejects.toMatchObject({ code: 'NOT_FOUND' });
    const reader = { id: crypto.randomUUID(), spec: { version: 1, name: 'reader', run: ['cat'], shards: { count: 1 }, from: [id] } };
    await expect(grid.client.post('/api/jobs', reader)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    stream.controller.abort();
    await untilErased();
    expect([grid.coordinator, ...grid.agents].map((process) => process.output()).join()).not.toContain('captain');
  });

  it('runs only in the pools of its model', async () => {
    await grid.client.put('/api/tenants/legal', {});
    await grid.client.createPool({ name: 'legal', tenants: ['legal'] });
    await grid.client.configureModel(MODEL, { pools: ['legal'] });
    await expect(transcribe(short.file)).rejects.toMatchObject({ status: 403, message: expect.stringContaining('legal') });
    const member = clientOf(await keyOf('counsel', 'inference', 'legal'));
    await expect(transcribe(short.file, {}, member)).rejects.toMatchObject({ status: 503, message: expect.stringContaining('pool legal') });
    await grid.client.configureModel(MODEL, { pools: [] });
  });

  it('is erased after its coordinator has crashed', async () => {
    const { rest } = await startLong();
    await grid.coordinator.kill();
    await expect(Array.fromAsync(rest)).rejects.toThrow('terminated');
    await grid.restartCoordinator();
    expect((await remains()).length).toBeGreaterThan(3);
    await untilErased();
  });

  it('streams its text, and continues on another machine when one is lost', async () => {
    const { first, rest } = await startLong();
    await grid.agents[0].kill();
    await startAgent('two');
    const events = [first, ...(await Array.fromAsync(rest))];
    const done = events.pop();
    expect(events.map(({ type }) => type)).toEqual(Array.from({ length: 3 }, () => 'transcript.text.delta'));
    expect(done).toMatchObject({
      type: 'transcript.text.done',
      text: events.map(({ delta }) => delta).join(''),
      usage: { type: 'tokens' },
    });
    expect(wordErrorRate(long.text, done.text)).toBeLessThan(4);
  });
});
