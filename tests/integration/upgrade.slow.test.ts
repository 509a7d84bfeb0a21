import assert from 'node:assert';
import { randomUUID } from 'node:crypto';
import { copyFile, cp, mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { machine } from 'node:os';
import path from 'node:path';

import * as fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { VoteLog } from '#agent/link/vote-log.ts';
import { fenceText } from '#contract/primitives.ts';
import { createCodec } from '#runtime/link/codec.ts';
import { logRecord } from '#tests/support/log-record.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { SMALL, writeArchitecture } from '#tests/support/gguf/architectures.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import type { DeviceSummary, JobSummary } from '#contract/api/live.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { installRelease } from '#tests/support/release.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { writeFiles } from '#tests/support/file-sets.ts';

/** A grid is set up and used with a release's own code. Then the current code replaces its coordinator and its agent, on the same folders. */

const RELEASES = [
  { commit: '89efb181', format: 1 },
  { commit: 'a82aa617', format: 2 },
  { commit: '889ad600', format: 3 },
  { commit: 'ea80240e', format: 4 },
  { commit: '1eaf9045', format: 5 },
  { commit: '87641a5f', format: 6 },
  { commit: 'a21b99013', format: 7 },
  { commit: '1e7e9e61d', format: 8 },
];
const countFiles = (folder: string) => ['run', '--no-workdir', '--cache', '--input', folder, '--', 'sh', '-c', 'find . -type f | wc -l'];
const FAILS_ON_LINKS = 'find . -type f | wc -l; test {index} = 1 -o -z "$(find . -type l)"';
const WORDS = 'end\t1\ngrid\t2\nthe\t3\n';

describe.each(RELEASES)('a grid of release $commit after an upgrade', ({ commit, format }) => {
  let released: string;
  let grid: Grid;
  let oldAgent: AgentProcess;
  let model: string;
  let key: string;
  let outdated: DeviceSummary;
  let fences: string[];
  let oldJob: JobSummary;
  let halfDone: JobSummary;
  const oldCached: JobSummary[] = [];
  let oldSchedule: object;
  let oldModel: ModelReport;
  let oldChat: Awaited<ReturnType<typeof chat>>;
  const file = (name: string): string => path.join(grid.folder, name);

  /** Runs a command that must succeed, and returns its JSON output. */
  async function json<T>(program: string, ...args: string[]): Promise<T> {
    const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
    const withJson = args.toSpliced(args.includes('--') ? args.indexOf('--') : args.length, 0, '--json');
    const { code, stdout, stderr } = await runCorpgrid(withJson, env, grid.folder, program);
    expect(code, `corpgrid ${args.join(' ')}: ${stdout}${stderr}`).toBe(0);
    return JSON.parse(stdout) as T;
  }

  /** Posts a job's stored spec. The current CLI would add its view of the machine, which makes it another command. */
  async function repeat({ id }: JobSummary): Promise<JobSummary> {
    const again = await grid.client.post('/api/jobs', { id: randomUUID(), spec: await grid.client.get(`/api/jobs/${id}/spec`) });
    const summary = (): Promise<JobSummary> => grid.client.job((again as JobSummary).id);
    await waitUntil('the repeated job is done', async () => (await summary()).state === 'done');
    return summary();
  }

  async function filesIn(folder: string): Promise<Record<string, string>> {
    const names = await readdir(file(folder));
    return Object.fromEntries(await Promise.all(names.map(async (name) => [name, await readFile(file(`${folder}/${name}`), 'utf8')])));
  }

  async function chat(): Promise<{ text: string; receipt: string }> {
    const response = await fetch(`${grid.url}/v1/chat/completions`, {
      method: 'POST',
      headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
      body: JSON.stringify({ model: 'tiny', messages: [{ role: 'user', content: 'Hello' }], max_tokens: 20, temperature: 0 }),
    });
    const body = (await response.json()) as { choices: { message: { content: string } }[] };
    expect(response.status, JSON.stringify(body)).toBe(200);
    return { text: body.choices[0]?.message.content ?? '', receipt: response.headers.get('x-corpgrid-receipt') ?? '' };
  }

  /** The fences of the votes that the released agent keeps: in files, and from format 3 in a journal, which the release's own code reads. */
  async function keptFences(): Promise<string[]> {
    if (format < 3) return (await readdir(file('old/acknowledged'))).map((name) => name.replace(/^\d+-/, ''));
    const release = (await import(path.resolve(released, '../../agent/session/vote-log.ts'))) as { VoteLog: typeof VoteLog };
    await copyFile(file('old/votes.journal'), file('released.journal'));
    return (await release.VoteLog.open(file('released.journal'), logRecord())).found.map(({ vote }) => fenceText(vote.fence));
  }

  beforeAll(async () => {
    released = installRelease(commit);
    grid = await startGrid({ program: released });
    model = file('tiny.gguf');
    writeTinyLlama(model);
    // Before format 6, a sandbox has only the system's own folders, so Node must take its libraries from one of those.
    const environment = format < 6 ? { LD_LIBRARY_PATH: `/usr/lib/${machine()}-linux-gnu` } : {};
    oldAgent = await grid.startAgent('old', { program: released, models: [model], environment });
    await untilPresent(grid, [oldAgent.device]);
    ({ key } = await json<{ key: string }>(released, 'keys', 'create', 'application'));

    await mkdir(file('texts'));
    await writeFile(file('texts/a.txt'), 'The grid, the GRID:');
    await writeFile(file('texts/b.txt'), 'the end.');
    const module = path.resolve(released, '../../examples/word-count/word-count.wasm');
    const spec = { version: 1, name: 'words', module, args: ['count'], shards: { files: { root: './texts', each: true } } };
    await writeFile(file('job.json'), JSON.stringify({ ...spec, merge: { args: ['merge'] }, quorum: 1 }));
    oldJob = await json<JobSummary>(released, 'submit', 'job.json');
    await json(released, 'results', oldJob.id, '--out', 'before');
    oldChat = await chat();
    writeArchitecture(file('windowed.gguf'), 'sliding-window', { ...SMALL, layers: 6, width: 64, hidden: 64, vocabulary: 512 });
    oldModel = await json<ModelReport>(released, 'models', 'pull', 'windowed.gguf');
    if (format >= 3) {
      await writeFiles(file('many'), Object.fromEntries(Array.from({ length: 300 }, (_, n) => [String(n), 'x'])));
      for (const folder of ['many', 'texts']) oldCached.push(await json(released, ...countFiles(folder)));
      const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
      const args = ['run', '--json', '--no-workdir', '--input', 'many', '--array', '1-2', '--', 'sh', '-c', FAILS_ON_LINKS];
      halfDone = JSON.parse((await runCorpgrid(args, env, grid.folder, released)).stdout) as JobSummary;
    }
    if (format >= 4) {
      await writeFile(file('nightly.json'), JSON.stringify({ version: 1, name: 'nightly', run: 'echo {date} $TZ', workdir: false }));
      oldSchedule = await json(released, 'schedules', 'create', 'nightly', 'nightly.json', '--cron', '0 3 1-7 2 */7', '--tz', 'Asia/Tokyo');
      // The release warned of this expression, whose days stay as they were.
      if (format >= 5) oldSchedule = { ...oldSchedule, warnings: [] };
    }
    await json(released, 'db', 'export', 'grid.export', '--data', 'data');

    expect(await grid.coordinator.stop()).toBe(0);
    await grid.restartCoordinator();
    await waitUntil('the old agent is connected', async () => (outdated = await grid.client.device(oldAgent.device)).load !== null);
    expect(await oldAgent.stop()).toBe(0);
    fences = await keptFences();
    await untilPresent(grid, [(await grid.startAgent('old', { models: [model] })).device]);
  });
  afterAll(() => endWithoutLeak(grid));

  it('has accepted the released agent as outdated, and keeps its identity and its votes', async () => {
    expect(outdated).toMatchObject({ state: 'present', outdated: true });
    expect(await grid.client.devices()).toEqual([expect.objectContaining({ id: oldAgent.device })]);
    expect(await grid.client.device(oldAgent.device)).not.toHaveProperty('outdated');
    await copyFile(file('old/votes.journal'), file('current.journal'));
    const { found } = await VoteLog.open(file('current.journal'), logRecord());
    expect(fences.length).toBeGreaterThan(0);
    expect(found.map(({ vote }) => fenceText(vote.fence))).toEqual(expect.arrayContaining(fences));
  });

  it('has the old job, its results and its receipts', async () => {
    expect(await json(CORPGRID, 'jobs', oldJob.id)).toMatchObject(oldJob);
    await json(CORPGRID, 'results', oldJob.id, '--out', 'after');
    const [before, after] = [await filesIn('before'), await filesIn('after')];
    expect(after['result']).toBe(WORDS);
    const records = { 'receipts.json': '', 'shards.json': '' };
    expect({ ...after, ...records }).toEqual({ ...before, ...records });
    for (const folder of ['before', 'after'])
      expect(await json(CORPGRID, 'verify', folder, '--grid-key', grid.gridKey)).toMatchObject({ valid: 3, invalid: 0 });
  });

  if (format >= 4) {
    it('keeps the due time, the meaning of {date} and the time zone of a stored schedule’s command', async () => {
      expect(await json(CORPGRID, 'schedules', 'list')).toMatchObject([oldSchedule]);
      const { id } = await json<JobSummary>(CORPGRID, 'schedules', 'run', 'nightly');
      await json(CORPGRID, 'results', id, '--out', 'nightly');
      expect((await filesIn('nightly'))['shard-000000']).toMatch(format === 4 ? /^\{date\} UTC\n$/ : /^\d{4}-\d\d-\d\d Asia\/Tokyo\n$/);
      expect(await json(CORPGRID, 'schedules', 'show', 'nightly')).toMatchObject({ ...oldSchedule, lastRun: { jobs: [id] } });
    });
  }

  it('serves a completion to an old key, and still has the receipt of the old one', async () => {
    expect(oldChat.text).not.toBe('');
    const again = await chat();
    expect(again.text).toBe(oldChat.text);
    for (const { receipt } of [oldChat, again]) {
      await writeFile(file('answer.json'), JSON.stringify(await grid.client.get(`/api/receipts/${receipt}`)));
      expect(await json(CORPGRID, 'verify', 'answer.json', '--grid-key', grid.gridKey)).toMatchObject({ valid: 1, invalid: 0 });
    }
  });

  it('has the right estimate of a stored model, keeps its context, and serves it with settings', async () => {
    const report = (url = grid.url): Promise<ModelReport> => json(CORPGRID, 'models', 'set', 'windowed', '--url', url);
    // Version 0.1.0 did not count checkpoints. Each of four sequences keeps four, of 2.75 MiB.
    const withCheckpoints = (oldModel.needsBytes ?? 0) + (format < 5 ? 44 * 1024 ** 2 : 0);
    // Five of its six layers cache 1,536 instead of 4,096 tokens: 25 MiB less, and 5.4 MiB more to compute.
    const isCorrected = async () => Math.floor((withCheckpoints - ((await report()).needsBytes ?? 0)) / 1024 ** 2) === 19;
    if (format === 1) await waitUntil('its header is read again', isCorrected);
    else expect((await report()).needsBytes).toBe(withCheckpoints);
    const context = format === 1 ? 4_096 : 65_536;
    expect([oldModel.contextSize, (await report()).contextSize]).toEqual([context, context]);
    const { settings } = await json<ModelReport>(
      CORPGRID,
      'models',
      'set',
      'windowed',
      '--kv-cache',
      'q8_0',
      '--sequences',
      '2',
      '--alias',
      'short',
    );
    expect(await grid.client.post('/v1/completions', { model: 'short', prompt: 'a', max_tokens: 1, temperature: 0 })).toMatchObject({
      model: 'windowed',
    });
    expect(await json<unknown[]>(CORPGRID, 'models', 'list')).toHaveLength(2);

    await json(CORPGRID, 'db', 'export', 'settings.export', '--data', 'data');
    await json(CORPGRID, 'db', 'import', 'settings.export', '--data', 'with-settings');
    const { url } = await grid.joinCoordinator({ folder: 'with-settings' });
    expect((await report(url)).settings).toEqual(settings);
  });

  it('runs a job on which the upgraded and a new agent agree, and replaces the results that the released CLI wrote', async () => {
    await untilPresent(grid, [(await grid.startAgent('new')).device]);
    const job = await json<JobSummary>(CORPGRID, 'submit', 'job.json', '--quorum', '2');
    expect(job).toMatchObject({ state: 'done', votes: 6 });
    await json(CORPGRID, 'results', job.id, '--out', 'before');
    expect((await filesIn('before'))['result']).toBe(WORDS);
    expect(await json(CORPGRID, 'verify', 'before', '--grid-key', grid.gridKey)).toMatchObject({ valid: 3, invalid: 0 });
  });

  it.runIf(format === 5)('reuses no result of agents that did not notice damaged files', async () => {
    for (const job of oldCached) for (const reused of [0, 1]) expect(await repeat(job)).toMatchObject({ reused });
  });

  it.runIf(format >= 6)('reuses the cached results of the release for its specs, and runs a command of the CLI once more', async () => {
    for (const job of oldCached) expect(await repeat(job)).toMatchObject({ reused: 1 });
    for (const reused of [0, 1]) expect(await json(CORPGRID, ...countFiles('texts'))).toMatchObject({ reused });
  });

  it.runIf(format === 3 || format === 4)('keeps no result of a release that gave commands links in place of inputs', async () => {
    const printed = async ({ id }: JobSummary) =>
      (await grid.client.shardReports(id, 0)).map(({ outputBase64 = '' }) => atob(outputBase64));
    expect(await printed(halfDone)).toEqual(['256\n', '']);
    expect(await json(CORPGRID, ...countFiles('texts'))).toMatchObject({ reused: 0 });
    expect(await printed(await json(CORPGRID, ...countFiles('many')))).toEqual(['300\n']);
    expect(await json(CORPGRID, ...countFiles('many'))).toMatchObject({ reused: 1 });
    const retry = await json<JobSummary>(CORPGRID, 'retry', halfDone.id, '--failed');
    expect(await printed(retry)).toEqual(['300\n', '300\n']);
    expect(retry.warning).toContain(`no result of job ${halfDone.id} is kept`);
  });

  it('writes link frames that the release decodes to the same values', async () => {
    const release = (await import(path.resolve(released, '../../runtime/link/codec.ts'))) as { createCodec: typeof createCodec };
    const keys = fc.oneof(fc.constantFrom('type', 'job', 'constructor', 'toJSON', '7'), fc.string({ unit: 'grapheme', maxLength: 70 }));
    const scalar = fc.oneof(
      fc.string({ unit: 'grapheme' }),
      fc.integer(),
      fc.maxSafeInteger(),
      fc.constantFrom(0.5, null, undefined, true),
    );
    const objectOf = (value: fc.Arbitrary<unknown>, maxLength: number) =>
      fc
        .array(fc.tuple(keys, value), { maxLength, size: 'max' })
        .map((entries) => Object.fromEntries(entries.filter(([name]) => !name.startsWith('__'))));
    const message = objectOf(fc.oneof(scalar, fc.uint8Array(), fc.array(objectOf(scalar, 3)), objectOf(scalar, 100)), 5);
    // One connection, so that record ids are reused. Its peer either has the release's own encoder, or the current one.
    const [current, own, ofCurrent, ofOwn] = [createCodec(), release.createCodec(), release.createCodec(), release.createCodec()];
    for (const batch of await fc.sample(fc.array(message), { seed: 1, numRuns: 200 }))
      assert.deepStrictEqual(ofCurrent.decode(current.encode(batch)), ofOwn.decode(own.encode(batch)));
  });

  it('can be rolled back to the release with its export', async () => {
    await json(released, 'db', 'import', 'grid.export', '--data', 'rolled-back');
    const old = await grid.joinCoordinator({ folder: 'rolled-back', program: released });
    expect(await json(released, 'jobs', oldJob.id, '--url', old.url)).toMatchObject(oldJob);
    await old.stop();
  });

  it.each(['the release', 'the current code'])('can be restored by %s from the backup before its migration', async (by) => {
    const program = by === 'the release' ? released : CORPGRID;
    const folder = by.replaceAll(' ', '-');
    const [backup, ...others] = await readdir(file('data/before-upgrade'));
    expect(others).toEqual([]);
    await mkdir(file(folder), { mode: 0o700 });
    await cp(file('data/objects'), file(`${folder}/objects`), { recursive: true });
    await json(program, 'db', 'import', `data/before-upgrade/${backup}`, '--data', folder);
    const restored = await grid.joinCoordinator({ folder, program });
    await json(program, 'results', oldJob.id, '--out', `${folder}-results`, '--url', restored.url);
    expect((await filesIn(`${folder}-results`))['result']).toBe(WORDS);
    await restored.stop();
  });

  it('can be restored from an export that the release wrote', async () => {
    await json(CORPGRID, 'db', 'import', 'grid.export', '--data', 'restored');
    const { url } = await grid.joinCoordinator({ folder: 'restored' });
    await json(CORPGRID, 'results', oldJob.id, '--out', 'imported', '--url', url);
    expect((await filesIn('imported'))['result']).toBe(WORDS);
    expect(await json(CORPGRID, 'verify', 'imported', '--grid-key', grid.gridKey)).toMatchObject({ valid: 3, invalid: 0 });
  });
});
