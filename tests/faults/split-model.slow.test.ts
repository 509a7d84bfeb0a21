import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';

import { writeRandomModel } from '#bench/inference/random-model.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { startHubDouble } from '#tests/support/hub-double.ts';
import { isAlive } from '#tests/support/process-list.ts';
import { type DatabaseProcess, spawnDatabase } from '#tests/support/spawn-database.ts';
import { agentOf, enginePidOf, mustRun, stagesOf, streamFrom, untilServing } from '#tests/support/split-grid.ts';

/** Drafts make up to 32 tokens a batch, and a stream has to outlast the fault. */
const TOKENS = 1_600;
const AGENT = { slots: 0, dedicated: true, threads: 1 };

let folder: string;
let database: DatabaseProcess;
let grid: Grid;
/** The completion of the unsplit model. */
let expected = '';
let survivors: AgentProcess[] = [];

beforeAll(async () => {
  folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-split-'));
  database = await spawnDatabase(folder, 'guarded');
  grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  const second = await grid.joinCoordinator();
  const file = path.join(grid.folder, 'tiny.gguf');
  // It recites a text, so that rounding after a recovery cannot change a token.
  writeTinyLlama(file, { layers: 6, recite: ' one two three four' });
  await Promise.all([
    grid.startAgent('a', AGENT),
    mustRun(grid, 'models', 'pull', '--no-trial', file, '--name', 'tiny', '--context', '2048'),
  ]);
  await Promise.all([grid.startAgent('b', { ...AGENT, url: second.url }), grid.startAgent('c', AGENT)]);
  await untilServing(grid, 'tiny', ['a', 'b', 'c']);
  expected = (await streamFrom(grid, 'tiny', TOKENS)).text;
}, 180_000);

afterAll(async () => {
  await grid.end();
  await database.kill();
  await vi.waitUntil(() => !isAlive(database.server), { timeout: 30_000 });
  await rm(folder, { recursive: true, force: true });
}, 120_000);

it('refuses a split over more machines than there are', async () => {
  expect(await grid.corpgrid('models', 'load', 'tiny', '--split', '4')).toMatchObject({
    stderr: expect.stringContaining('3 are available'),
  });
});

it('gives the unsplit completion from three agents of two coordinators', async () => {
  expect(await mustRun(grid, 'models', 'load', 'tiny', '--split', '3')).toContain('tiny is split over 3 devices');
  expect(await streamFrom(grid, 'tiny', TOKENS)).toMatchObject({ text: expected, tokens: TOKENS });
  expect(grid.coordinator.output()).not.toContain('receipt refused');
}, 120_000);

it('shows the stages and the expected speed in the list of models and in the API', async () => {
  expect(await mustRun(grid, 'models', 'list')).toMatch(/tiny is split over 3 devices, for an estimated [\d.]+ tokens\/s:\nDEVICE +LAYERS/);
  const plan = { stages: [{ from: 0 }, {}, { to: 6 }], expectedTokensPerSecond: expect.any(Number) as number };
  expect(await grid.client.get('/api/models')).toMatchObject([{ split: plan, replicas: [plan] }]);
});

it('shows the plan and the expected speed before the pull of a model that fits no machine', async () => {
  const hub = await startHubDouble();
  onTestFinished(() => hub.close());
  const small = await startGrid({ environment: { HF_ENDPOINT: `${hub.url}/` } });
  onTestFinished(() => small.end());
  const file = path.join(small.folder, 'large.gguf');
  writeRandomModel(file, { wordsOnly: true });
  hub.repositories.set('acme/large', { files: { 'large-Q8_0.gguf': await readFile(file) } });
  const names = ['a', 'b', 'c'];
  await Promise.all(names.map((name) => small.startAgent(name, { ...AGENT, more: ['--memory', '250M'] })));
  const preview = (): Promise<string> => mustRun(small, 'models', 'pull', 'hf:acme/large', '--context', '256', '--dry-run');
  await expect
    .poll(preview, { timeout: 60_000 })
    .toMatch(/large would be split over \d devices, for an estimated [\d.]+ tokens\/s:\nDEVICE +LAYERS/);
}, 120_000);

it.each([0, 2])(
  'continues a stream when the engine of stage %i is killed, and the other engines stay',
  async (at) => {
    const agents = (await stagesOf(grid, 'tiny')).map((stage) => agentOf(grid, stage));
    const engines = agents.map(enginePidOf);
    const onChunk = (chunks: number): unknown => chunks === 3 && process.kill(engines[at] as number, 'SIGKILL');
    const streamed = await streamFrom(grid, 'tiny', TOKENS, { onChunk });
    expect(streamed).toMatchObject({ text: expected, tokens: TOKENS });
    expect(agents.map((agent, index) => enginePidOf(agent) === engines[index])).toEqual([true, true, true].with(at, false));
  },
  120_000,
);

it('moves the layers of a dead machine to a spare', async () => {
  const [first] = await stagesOf(grid, 'tiny');
  const spare = await grid.startAgent('spare', AGENT);
  const streamed = await streamFrom(grid, 'tiny', TOKENS, { onChunk: (chunks) => chunks === 3 && agentOf(grid, first).kill() });
  expect(streamed).toMatchObject({ text: expected, tokens: TOKENS });
  expect((await stagesOf(grid, 'tiny'))[0]).toMatchObject({ device: spare.device, from: first?.from, to: first?.to });
}, 120_000);

it('names the cause if no machine can replace a dead one: in the running stream, and in a 503 for the next request', async () => {
  const stages = await stagesOf(grid, 'tiny');
  // The first coordinator keeps an agent, so that both have a pool to ask.
  const lost = stages.slice(0, 2).find(({ name }) => name !== 'b');
  survivors = stages.filter((stage) => stage !== lost).map((stage) => agentOf(grid, stage));
  const running = streamFrom(grid, 'tiny', TOKENS, { onChunk: (chunks) => chunks === 3 && agentOf(grid, lost).kill() });
  const cause = `${lost?.name} \\(layers? .* no other machine can take its layers`;
  const message = expect.stringMatching(new RegExp(`model tiny cannot be served now: .*${cause}.*\`corpgrid devices\``)) as string;
  await expect(running).rejects.toMatchObject({ message });
  await expect(streamFrom(grid, 'tiny', 5)).rejects.toMatchObject({ status: 503, message });
}, 120_000);

it('fails a load whose range is damaged in the store, and its agents load it once it is repaired', async () => {
  const { sha256 } = (await grid.client.get('/api/models/tiny/settings')) as ModelReport;
  const stored = path.join(grid.folder, 'data', 'objects', 'sha256', sha256.slice(0, 2), sha256.slice(2));
  const sound = await readFile(stored);
  // The range table was made before the damage, and a new pool must not make it again.
  // The end of the file belongs to the last layer. No agent has the slices of a split over two machines yet.
  await writeFile(stored, Buffer.from(sound).fill(7, sound.length - 1_000));
  await expect(mustRun(grid, 'models', 'load', 'tiny', '--split', '2')).rejects.toThrow(/range at byte \d+ does not match its hash/);
  expect(survivors.map(({ pid }) => isAlive(pid))).toEqual([true, true]);

  await writeFile(stored, sound);
  await mustRun(grid, 'models', 'unload', 'tiny');
  await mustRun(grid, 'models', 'load', 'tiny', '--split', '2');
  expect(await streamFrom(grid, 'tiny', TOKENS)).toMatchObject({ text: expected, tokens: TOKENS });
}, 120_000);
