import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { CHECK_PASSED } from '#bin/service/check-agent.ts';
import { refOfParts } from '#runtime/files/file-set-parts.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { damage, DAMAGES } from '#tests/support/damage.ts';
import { submitCommand, untilDone, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { packFiles } from '#tests/support/environments.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';
import { scriptedWorker } from '#tests/support/scripted-worker.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Damages each kind of file in an agent's state folder. No job has a retry, so each also shows that damage uses up none. */

const random = seededRandom(1);
const filesOf = (folder: string, count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [`${folder}/${100 + n}`, `${folder} ${n}\n`]));
/** Enough for an overlay, in which a running command sees the damage. */
const INPUTS = filesOf('data', 300);
const PACKAGES = filesOf('lib', 100);
const STDIN = 'the standard input\n';
const WAIT = ': > /tmp/waiting; while [ -e /tmp/waiting ]; do sleep 0.02; done';
const RESULTS = {
  command: [...Object.values(INPUTS), ...Object.values(PACKAGES), STDIN, '\0'.repeat(5_000)].join(''),
  module: 'right\n',
  worker: Object.values(PACKAGES).join(''),
};
const COMMAND = ['sh', '-c', `${WAIT}; cat data/* /corpgrid/env/lib/* -; head -c 5000 /dev/zero`];

let grid: Grid;
let agent: AgentProcess;
let state: string;
let fields: { command: object; module: object; worker: object };

async function upload(contents: string | Buffer) {
  const bytes = Buffer.from(contents);
  const ref = { sha256: sha256Hex(bytes), size: bytes.length };
  await grid.client.upload(ref, { bytes });
  return ref;
}

const find = (pattern: string): string[] => globSync(path.join(state, pattern)).sort();

function pick(pattern: string): string {
  const files = find(pattern).filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile() === true && !file.endsWith('localtime'));
  return files[Math.floor(random() * files.length)] ?? expect.unreachable(`no file matches ${pattern}`);
}

/** Runs a job, and expects the right result. Returns the reasons of the attempts that gave none. */
async function run(kind: keyof typeof fields = 'command', during?: () => unknown): Promise<string[]> {
  const job = await submitCommand(grid.client, COMMAND, fields[kind]);
  const actions = [during];
  await waitUntil(
    'the job has ended',
    async () => {
      for (const marker of find('work/*/root/tmp/waiting')) {
        await actions.pop()?.();
        rmSync(marker, { force: true });
      }
      return ['done', 'failed'].includes((await grid.client.job(job.id)).state);
    },
    60_000,
    100,
  );
  await untilDone(grid.client, job);
  const { output, attempts } = await grid.client.shard(job.id, 0);
  expect(output?.sha256).toBe(sha256Hex(Buffer.from(RESULTS[kind])));
  return attempts.flatMap(({ reason }) => reason ?? []);
}

beforeAll(async () => {
  grid = await startGrid();
  agent = await grid.startAgent('desk', { threads: 1 });
  state = path.join(grid.folder, 'desk');
  const builtEnvironment = await uploadEnvironment(grid.client, await packFiles(grid.folder, PACKAGES));
  fields = {
    command: { builtEnvironment, bundles: [{ object: await upload(fileSetOf(INPUTS)) }], stdin: await upload(STDIN) },
    worker: {
      builtEnvironment,
      worker: {},
      run: scriptedWorker(`system '${WAIT}'; $read = qx(cat /corpgrid/env/lib/*)`).map((word) => word.replace('eval $body', '$read')),
    },
    module: { run: undefined, module: await upload(`#!/bin/sh\n${WAIT}\necho right\n`) },
  };
  expect([await run(), await run('module')]).toEqual([[], []]);
});
afterAll(() => grid.end());

const NAMED = [expect.stringContaining('was changed or removed on its machine')];

describe.each(DAMAGES)('a running agent, with a file that is %s', (kind) => {
  const harm = (pattern: string) => () => damage(pick(pattern), kind, random);

  it.each(['bundles/*/files/data/*', 'environments/*/trees/*/root/lib/*', 'cache/*'])(
    'fetches %s again, before and during a job',
    async (pattern) => {
      const job = pattern === 'cache/*' ? 'module' : 'command';
      await harm(pattern)();
      expect([await run(job), await run(job, harm(pattern))]).toEqual([[], NAMED]);
    },
  );

  it('replaces a warm worker that has read it', async () => {
    expect(await run('worker', harm('environments/*/trees/*/root/lib/*'))).toEqual(NAMED);
  });

  it('runs a shard again whose standard input it was', async () => {
    expect(await run('command', harm('work/*/input'))).toEqual(NAMED);
  });

  it('gives the right result if that is any other file, before and during a job', async () => {
    const repaired = ['environments/*/files/*', 'votes.journal'];
    const readAtStart = ['bundles/*/listing', 'holdings/*', 'epochs.json', 'grid.json', 'keys/device.key', 'agent.lock'];
    const originals = new Map(readAtStart.map(pick).map((file) => [file, readFileSync(file)]));
    const restore = () => originals.forEach((bytes, file) => writeFileSync(file, bytes, { mode: 0o600 }));
    const setting = pick('public-settings/etc/*');
    const settingBytes = readFileSync(setting);
    async function harmAll(): Promise<void> {
      for (const file of [...repaired.map(pick), ...originals.keys(), setting]) await damage(file, kind, random);
    }
    await harmAll();
    await run();
    expect(readFileSync(setting)).toEqual(settingBytes);
    restore();
    await run('command', harmAll);
    restore();
  });
});

it.each(['work', 'bundles', 'environments', 'cache', 'outputs', 'holdings', 'public-settings'])(
  'a running agent makes the folder %s again',
  async (name) => {
    const job = name === 'cache' ? 'module' : 'command';
    const remove = () => rmSync(path.join(state, name), { recursive: true, force: true, maxRetries: 3 });
    remove();
    await run(job);
    await run(job, remove);
  },
);

it.each(DAMAGES)('a file that two versions of a tree share is fetched again if it is %s, before and during a job', async (kind) => {
  const whole = fields.command;
  onTestFinished(() => void (fields.command = whole));
  async function nextVersion(text: string): Promise<() => Promise<void>> {
    const parts = [await upload(fileSetOf(INPUTS)), await upload(fileSetOf({ version: `${kind} ${text}` }))];
    const object = refOfParts(parts);
    fields.command = { ...whole, bundles: [{ object, parts }] };
    return () => damage(pick(`bundles/${object.sha256}-${object.size}/files/data/*`), kind, random);
  }
  const harmFirst = await nextVersion('first');
  await run();
  await harmFirst();
  await nextVersion('second');
  expect([await run(), await run('command', await nextVersion('third'))]).toEqual([[], NAMED]);
});

it('a loaded model is fetched again after each kind of damage, and gives the same text', async () => {
  const source = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(source);
  expect(await grid.corpgrid('models', 'pull', source, '--name', 'tiny')).toMatchObject({ code: 0 });
  const request = { model: 'tiny', prompt: 'a', max_tokens: 8, temperature: 0 };
  const complete = async () => ((await grid.client.post('/v1/completions', request)) as { choices: unknown }).choices;
  const right = await complete();
  for (const kind of DAMAGES) {
    for (const pattern of ['models/*.gguf', 'models/*.json']) await damage(pick(pattern), kind, random);
    expect(await complete()).toEqual(right);
    expect(readFileSync(pick('models/*.gguf')).equals(readFileSync(source))).toBe(true);
  }
});

describe.each(DAMAGES)('an agent that starts with a file that is %s', (kind) => {
  it('repairs its caches and records, and computes a waiting result again', async () => {
    writeFileSync(path.join(state, 'limits.json'), JSON.stringify({ bandwidthMbit: 1 }));
    await waitUntil('the limit applies', async () => JSON.stringify(await grid.client.get('/api/devices')).includes('bandwidthMbit'));
    const result = Buffer.alloc(2_000_000 + DAMAGES.indexOf(kind));
    const job = await submitCommand(grid.client, ['head', '-c', String(result.length), '/dev/zero']);
    await waitUntil('the result waits', () => readFileSync(path.join(state, 'votes.journal')).includes(job.id));
    await agent.kill();
    rmSync(path.join(state, 'limits.json'));
    const patterns = [
      'outputs/*',
      'agent.lock',
      'epochs.json',
      'holdings/*',
      'bundles/*/listing',
      'bundles/*/files/data/*',
      'environments/*/files/*',
      'cache/*',
    ];
    for (const pattern of patterns) await damage(pick(pattern), kind, random);
    agent = await grid.startAgent('desk');
    await waitUntil('the job is done', async () => (await grid.client.job(job.id)).state === 'done', 60_000, 100);
    expect((await grid.client.shard(job.id, 0)).output?.sha256).toBe(sha256Hex(result));
    await run();
    await run('module');
  });

  it('names a file of its identity, unless that still works, and needs neither its journal nor its counts', async () => {
    await agent.stop();
    for (const name of ['grid.json', 'keys/device.key']) {
      const file = pick(name);
      const original = readFileSync(file);
      // The start of grid.json is the grid's address, and the agent must not try another one.
      await damage(file, kind, () => 0.4 + 0.6 * random());
      const check = spawn(process.execPath, [CORPGRID, 'agent', '--state', state, '--dedicated', '--check']);
      let said = '';
      // An agent that does not recognize its grid keeps trying.
      check.stderr.on('data', (text: Buffer) => (said += text.toString()).includes(name) && check.kill());
      check.stdout.on('data', (text: Buffer) => (said += text.toString()));
      await once(check, 'close');
      writeFileSync(file, original, { mode: 0o600 });
      if (!said.includes(CHECK_PASSED)) expect(said).toContain(name);
    }
    for (const name of ['votes.journal', 'contributed.json']) await damage(pick(name), kind, random);
    agent = await grid.startAgent('desk');
    await run();
  });
});
