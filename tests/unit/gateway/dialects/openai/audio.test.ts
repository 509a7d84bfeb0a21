import { buffer } from 'node:stream/consumers';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { bytesFile } from '#contract/gguf/gguf-writer.ts';
import { languagesOf } from '#contract/speech/languages.ts';
import { jsonLine } from '#contract/speech/speech-shards.ts';
import { cuesOf, MAX_RECORDING_BYTES, type TranscriptSegment } from '#contract/speech/transcript.ts';
import { changesState, denial } from '#gateway/access/permissions.ts';
import { parseAudioForm } from '#gateway/dialects/openai/audio-form.ts';
import { streamMultipart } from '#gateway/dialects/openai/multipart.ts';
import { checkedRecording } from '#gateway/transcription/check-upload.ts';
import { readSplit } from '#gateway/transcription/replies.ts';
import { programFiles } from '#gateway/transcription/speech-files.ts';

describe('a streamed form', () => {
  async function partsOf(body: Buffer, chunkBytes: number, contentType: string) {
    const chunks = Array.from({ length: Math.ceil(body.length / chunkBytes) }, (_, n) =>
      body.subarray(n * chunkBytes, (n + 1) * chunkBytes),
    );
    const parts = [];
    for await (const part of streamMultipart(chunks.values(), contentType)) parts.push([part.name, (await buffer(part.body)).toString()]);
    return parts;
  }

  it('has the same parts wherever its chunks end', async () => {
    const content = fc.string({ unit: fc.constantFrom('\r\n', '--', '-', '\r', 'a') });
    await fc.assert(
      fc.property(content, fc.integer({ min: 1, max: 80 }), async (text, chunkBytes) => {
        const form = new FormData();
        form.set('file', new Blob([text]), 'a.wav');
        form.set('prompt', '');
        const sent = new Response(form);
        const parts = await partsOf(Buffer.from(await sent.bytes()), chunkBytes, sent.headers.get('content-type'));
        expect(parts).toEqual([['file', text], ['prompt', '']]); // prettier-ignore
      }),
    );
  });

  it('may have an empty part without a line break of its own', async () => {
    const head = (name: string) => `--x\r\nContent-Disposition: form-data; name=${name}\r\n\r\n`;
    const body = Buffer.from(`${head('prompt')}${head('file')}${'a'.repeat(100_000)}\r\n${head('language')}--x--\r\n`);
    const parts = await partsOf(body, body.length, 'multipart/form-data; boundary=x');
    expect(parts.map(([name, text]) => `${name} ${text.length}`)).toEqual(['prompt 0', 'file 100000', 'language 0']);
  });

  it('may have names without quotes', async () => {
    const body = Buffer.from('--x\r\nContent-Disposition: form-data; name=model\r\n\r\ntiny\r\n--x--\r\n');
    expect(await partsOf(body, 9, 'multipart/form-data; boundary="x"')).toEqual([['model', 'tiny']]);
  });
});

describe('the fields of a transcription', () => {
  const parse = (fields: Record<string, string>) => parseAudioForm(Object.entries(fields), false);

  it.each([
    ['de', 'de'],
    ['pt-BR', 'pt'],
    ['German', 'de'],
    ['nb', 'no'],
    ['auto', null],
    ['', null],
  ])('read the language %j as %j', (language, code) => {
    // prettier-ignore
    expect(parse({ language }).settings.language).toBe(code);
  });

  it.each([
    { language: 'constructor' },
    { temperature: 'warm' },
    { temperature: '1.5' },
    { response_format: 'diarized_json' },
    { stream: 'yes' },
    { timestamp_granularities: 'word' },
    { known_speaker_names: 'Ann' },
  ])('refuse %j by its name', (fields) => {
    expect(() => parse(fields)).toThrow(expect.objectContaining({ code: 'BAD_REQUEST', path: Object.keys(fields)[0] }));
  });

  it('name what has no effect', () => {
    expect(parse({ top_p: '1.0', chunking_strategy: 'auto', stream: 'True' })).toMatchObject({ streams: true, ignored: ['top_p', 'chunking_strategy'] }); // prettier-ignore
  });

  it('have the languages of the model', () => {
    expect([51_864, 51_865, 51_866].map((size) => languagesOf(size).at(-1))).toEqual(['en', 'su', 'yue']);
  });
});

describe('a transcription', () => {
  it.each(['POST /v1/audio/transcriptions', 'POST /v1/audio/translations'])('by %s is a model call that no job may make', (route) => {
    expect([denial({ role: 'inference' }, route), changesState(route)]).toEqual([undefined, false]);
    expect(denial({ role: 'inference', job: 'a' }, route)).toMatchObject({ code: 'FORBIDDEN' });
  });

  it('stops an upload without a declared length at the limit', async () => {
    const chunk = Buffer.alloc(2 ** 24);
    let passed = 0;
    async function* endless() {
      for (;;) yield chunk;
    }
    const read = async () => {
      for await (const { length } of checkedRecording(new Uint8Array(), endless(), () => {})) passed += length;
    };
    await expect(read()).rejects.toMatchObject({ code: 'TOO_LARGE' });
    expect(passed).toBe(MAX_RECORDING_BYTES);
  });

  it.each([
    [[[0, 3]]],
    [
      [
        [1, 2],
        [0, 1],
      ],
    ],
    [[[9, 11]]],
  ])('refuses the pieces %j of a machine that sent two samples', async (pieces) => {
    // prettier-ignore
    const output = bytesFile(Buffer.concat([jsonLine({ job: 'a', samples: 10, pieces, isCut: false, track: [0, 0] }), Buffer.alloc(4)]));
    await expect(readSplit(output)).rejects.toMatchObject({ code: 'MODEL_FAILED' });
  });

  it('keeps spoken text from changing the cues of subtitles', () => {
    const segments = [{ id: 4, start: 3_599.9996, end: 90_061.5, text: ' a\n\nb ---> <c> & d' }] as TranscriptSegment[];
    expect(cuesOf(segments, 'srt')).toBe('5\n01:00:00,000 --> 25:01:01,500\na b -> <c> & d\n\n');
    expect(cuesOf(segments, 'vtt')).toBe('01:00:00.000 --> 25:01:01.500\na b -> &lt;c> &amp; d\n\n');
  });

  it('has a worker that imports only its bundle, Node and koffi', async () => {
    const code = [...(await programFiles()).values()].join('\n');
    const imported = Array.from(code.matchAll(/ from '(?!node:|\.\/|#contract\/)([^']+)';/g), ([, name]) => name);
    expect(imported).toEqual(['koffi']);
  });
});
