import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { objectFile } from '#runtime/objects/disk-reader.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { type CountingRelay, countingRelay } from '#tests/support/counting-relay.ts';
import { fileJob } from '#tests/support/file-job.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

import { endWithoutLeak } from './grid-under-test.ts';

const SHARDS = 60;
const SIZE = 200_000;

let grid: Grid;
let agent: AgentProcess;
let ofAgent: CountingRelay;
let ofClient: CountingRelay;

const startAgent = async () => void (agent = await grid.startAgent('only', { url: ofAgent.url }));
const login = () => ({ CORPGRID_URL: ofClient.url, CORPGRID_KEY: grid.adminKey });
const documents = (name: string) =>
  fileJob(
    path.join(grid.folder, name),
    Array.from({ length: SHARDS }, (_, n) => seededBytes(SIZE, name + n)),
  );

async function submit({ args, cwd }: ReturnType<typeof fileJob>): Promise<string> {
  expect(await runCorpgrid(['run', '--no-wait', ...args], login(), cwd)).toMatchObject({ code: 0 });
  return (await grid.client.get('/api/jobs'))[0].id;
}

async function expectResults(id: string, job: ReturnType<typeof fileJob>) {
  expect(await runCorpgrid(['results', id, '--wait', '--out', 'results'], login(), job.cwd)).toMatchObject({ code: 0 });
  expect(job.found()).toEqual(job.expected);
}

beforeAll(async () => {
  grid = await startGrid();
  ofAgent = await countingRelay(grid.url);
  ofClient = await countingRelay(grid.url);
  await startAgent();
});
afterAll(async () => {
  await endWithoutLeak(grid);
  for (const relay of [ofAgent, ofClient]) relay[Symbol.dispose]();
});

it('text is compressed on all four hops of a link that has not been fast', async () => {
  const texts = [...Array.from({ length: 20 }, () => 50_000), 6e6].map((size, n) => Buffer.alloc(size, `line of file ${n}\n`));
  const job = fileJob(path.join(grid.folder, 'text'), texts);
  await expectResults(await submit(job), job);
  for (const hop of [ofClient.up, ofAgent.down, ofAgent.up, ofClient.down]) expect(hop.take()).toBeLessThan(700_000);
});

it.each(['agent', 'coordinator'])('killing the %s within a batch loses no acknowledged result', async (victim) => {
  const job = documents(victim);
  const held = ofAgent.up.holdAfter((SHARDS / 2 + 0.5) * SIZE);
  const id = await submit(job);
  await held;
  await expect.poll(() => grid.client.outputs(id)).not.toEqual([]);
  const accepted = (await grid.client.shardReports(id, 0)).filter(({ output }) => output !== null);
  await (victim === 'agent' ? agent : grid.coordinator).kill();
  ofAgent.cut();
  await (victim === 'agent' ? startAgent() : grid.restartCoordinator());
  await expectResults(id, job);
  const final = await grid.client.shardReports(id, 0);
  // A report names its attempt if the shard has had several.
  for (const { shard, output, attempt } of accepted) expect([final[shard].output, final[shard].attempt]).toEqual([output, attempt]);
});

it('a damaged output in the agent’s journal costs only its own shard', async () => {
  const job = documents('journal');
  const held = ofAgent.up.holdAfter((SHARDS / 2 + 0.5) * SIZE);
  const id = await submit(job);
  await held;
  const waiting = () => globSync('*/outputs/*', { cwd: grid.folder });
  // Only the stalled batch is left when every shard has an accepted or a waiting output.
  await expect.poll(async () => (await grid.client.outputs(id)).length + waiting().length).toBe(SHARDS);
  await agent.kill();
  // The agent does not read an output again that has reached the store.
  const isStored = (file: string) => existsSync(objectFile(path.join(grid.folder, 'data/objects'), hash('sha256', readFileSync(file))));
  const file = waiting()
    .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .map((name) => path.join(grid.folder, name))
    .find((one) => !isStored(one));
  if (file === undefined) throw new Error('every output is stored');
  writeFileSync(file, readFileSync(file).fill(0, 1_000, 2_000));
  ofAgent.cut();
  await startAgent();
  await expectResults(id, job);
  expect(agent.output().match(/the object store refused an output/g)).toHaveLength(1);
});

it.each(['up', 'down'] as const)('a client that is killed within a batch (%s) is simply started again', async (direction) => {
  const job = documents(direction);
  const held = ofClient[direction].holdAfter((SHARDS / 2 + 0.5) * SIZE);
  const client = spawn(process.execPath, [CORPGRID, 'run', ...job.args], {
    cwd: job.cwd,
    env: { ...process.env, ...login() },
    stdio: 'ignore',
  });
  await held;
  client.kill('SIGKILL');
  await once(client, 'exit');
  ofClient.cut();
  await expectResults(direction === 'up' ? await submit(job) : (await grid.client.get('/api/jobs'))[0].id, job);
});

it('damaged and lost outputs are named, and the others of their batch are saved', async () => {
  const job = fileJob(
    path.join(grid.folder, 'store'),
    [9_000, 9_000, 9_000, 9_000, 5e6].map((size, n) => seededBytes(size, n)),
  );
  const id = await submit(job);
  await followJob(grid.client, id);
  const files = (await grid.client.outputs(id)).map(({ ref }) => objectFile(path.join(grid.folder, 'data/objects'), ref.sha256));
  for (const file of [files[1], files[4]]) writeFileSync(file, readFileSync(file).fill(0, 1_000, 2_000));
  rmSync(files[2]);
  const { stderr } = await runCorpgrid(['results', id, '--out', 'results'], login(), job.cwd);
  expect(stderr).toMatch(/missing or damaged.*in\/0001.*in\/0002.*in\/0004/);
  expect(job.found()).toEqual({ '0000.out': job.expected['0000.out'], '0003.out': job.expected['0003.out'] });
});
