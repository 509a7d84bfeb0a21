import { mkdtemp, realpath, rm, symlink } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { startGrid, type Grid } from '#tests/support/grid.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { mustRun, stagesOf, untilServing } from '#tests/support/split-grid.ts';

import { type Benchmark, median, rounded, type Target } from './benchmark.ts';
import { EDITS, EXTRACTIONS, type Prompt, prose } from './drafts/prompts.ts';
import { fillSequences, inRounds, ratioOf, type Samples, type Side } from './drafts/rounds.ts';
import { untilLoaded } from './failover-stream/failover-stream-fleet.ts';
import { MODEL } from './inference/completions-client.ts';
import { CONTEXT, llamaServer, SEQUENCES } from './inference/contenders.ts';
import { startDelayProxy } from './split/delay-proxy.ts';
import type { Recorder } from './split/split-rig.ts';

const MODELS = [SMOL, 'HuggingFaceTB/SmolLM2-360M-Instruct'].flatMap((repository) =>
  (['Q8_0', 'F16'] as const).map((weights) => ({ repository, weights, name: `${/\d+M/.exec(repository)?.[0]} ${weights}` })),
);

const simple = (match: number, draft: number): string[] =>
  `--spec-type ngram-simple --spec-ngram-simple-size-n ${match} --spec-ngram-simple-size-m ${draft} --spec-draft-n-max ${draft}`.split(' ');

/** llama-server's n-gram settings, of which the best counts. Its own defaults wait for matches of 12 and 24 tokens. */
const NGRAM_SETTINGS: Readonly<Record<string, readonly string[]>> = {
  'ngram-simple 3/15': simple(3, 15),
  'ngram-simple 6/31': simple(6, 31),
  'ngram-simple': ['--spec-type', 'ngram-simple'],
  'ngram-mod': ['--spec-type', 'ngram-mod'],
};

const STAGES = ['a', 'b', 'c'];
const HOP_MS = 5;
const AGENT = { slots: 0, threads: 1 };
const ON = 'drafts';
const OFF = 'no drafts';
const SERVER = 'llama-server';

const FULL = { edits: 6, settings: 4, prose: 7, proseTokens: 64, batches: 5, batchTokens: 32, extractions: 5, splitEdits: 3 };
const QUICK = { edits: 1, settings: 1, prose: 1, proseTokens: 48, batches: 1, batchTokens: 16, extractions: 1, splitEdits: 1 };
type Size = typeof FULL;

const singly = (prompts: readonly Prompt[], count: number): Prompt[][] => prompts.slice(0, count).map((prompt) => [prompt]);

/** One grid is both sides: the model's setting changes between the measurements. */
function sidesOf(grid: Grid): [on: Side, off: Side] {
  const side = (name: string, drafts: boolean): Side => ({
    name,
    url: grid.url,
    key: grid.adminKey,
    prepare: () => grid.client.put(`/api/models/${MODEL}/settings`, { drafts }),
  });
  return [side(ON, true), side(OFF, false)];
}

/** Records each side's speed, and the acceptance of the grid's drafts. */
function recordSamples(part: string, samples: Samples, record: Recorder): void {
  for (const [name, own] of samples) record.figure(`${part}, tokens/s, ${name}`, median(own.map((each) => each.tokensPerSecond)));
  const sum = (name: string, field: 'tokens' | 'proposed' | 'accepted'): number =>
    (samples.get(name) ?? []).reduce((total, sample) => total + sample[field], 0);
  if (sum(OFF, 'proposed') > 0) throw new Error('the grid used drafts although they were turned off');
  record.figure(`${part}, accepted share of draft tokens`, sum(ON, 'accepted') / Math.max(1, sum(ON, 'proposed')));
  record.figure(`${part}, share of tokens from drafts`, sum(ON, 'accepted') / sum(ON, 'tokens'));
}

async function againstItself(grid: Grid, part: string, rounds: readonly Prompt[][], atLeast: number, record: Recorder): Promise<void> {
  const samples = await inRounds(sidesOf(grid), rounds, (text) => record.note(text));
  recordSamples(part, samples, record);
  record.ratio(`${part} / no drafts`, ratioOf(samples, ON, OFF), { atLeast });
}

async function againstServer(grid: Grid, modelPath: string, program: string, size: Size, record: Recorder): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const settings = Object.entries(NGRAM_SETTINGS).slice(0, size.settings);
  const sides = [sidesOf(grid)[0]];
  for (const [name, flags] of [[SERVER, []] as const, ...settings]) {
    const server = await llamaServer(modelPath, program, { contextSize: CONTEXT, sequences: 1, cachesPrompts: true }, flags);
    stack.defer(() => server.end());
    sides.push({ name, url: server.url, key: server.key });
  }
  const samples = await inRounds(sides, singly(EDITS, size.edits), (text) => record.note(text));
  recordSamples('editing', samples, record);
  record.ratio('editing / llama-server', ratioOf(samples, ON, SERVER), { atLeast: 1.5 });
  record.ratio('editing / its best n-gram setting', Math.min(...settings.map(([name]) => ratioOf(samples, ON, name))), { atLeast: 1 });
}

async function measureWhole(modelPath: string, size: Size, record: Recorder): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const grid = stack.adopt(await startGrid(), (started) => started.end());
  const { device } = await grid.startAgent('worker', { ...AGENT, models: [modelPath], contextSize: CONTEXT, sequences: SEQUENCES });
  await untilLoaded(grid, device, MODEL);
  await fillSequences(sidesOf(grid)[0], SEQUENCES);
  const stories = Array.from({ length: size.prose }, (_, n) => [prose(n, size.proseTokens)]);
  await againstItself(grid, 'prose, 1 stream', stories, 0.95, record);
  const batch = (round: number): Prompt[] =>
    Array.from({ length: SEQUENCES }, (_, n) => prose(SEQUENCES * (round + 1) + n, size.batchTokens));
  await againstItself(
    grid,
    'prose, 8 streams',
    Array.from({ length: size.batches }, (_, round) => batch(round)),
    0.95,
    record,
  );
  await againstItself(grid, 'JSON', singly(EXTRACTIONS, size.extractions), 1.2, record);
  if (LLAMA_SERVER !== undefined) await againstServer(grid, modelPath, LLAMA_SERVER, size, record);
}

async function measureSplit(modelPath: string, size: Size, record: Recorder): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const grid = await startGrid();
  const proxies = await Promise.all(STAGES.map(() => startDelayProxy(grid.url)));
  stack.defer(() => grid.end().finally(() => proxies.forEach((proxy) => proxy.close())));
  const modelFile = await realpath(modelPath);
  await Promise.all([
    ...STAGES.map((name, index) => grid.startAgent(name, { ...AGENT, dedicated: true, url: proxies[index]?.url ?? grid.url })),
    mustRun(grid, 'models', 'pull', '--no-trial', modelFile, '--name', MODEL, '--context', String(CONTEXT)),
  ]);
  await untilServing(grid, MODEL, STAGES);
  await mustRun(grid, 'models', 'load', MODEL, '--split', String(STAGES.length), '--wait');
  if ((await stagesOf(grid, MODEL)).length !== STAGES.length) throw new Error('the model is not split over all agents');
  await fillSequences(sidesOf(grid)[0], SEQUENCES);
  for (const proxy of proxies) proxy.delayMs = HOP_MS;
  await againstItself(grid, 'split editing', singly(EDITS, size.splitEdits), 2, record);
}

export const drafts: Benchmark = {
  about: `tokens per second with drafts, against llama-server and the grid without them; parts 1/4 to 4/4: ${MODELS.map(({ name }) => name).join(', ')}`,
  inParts: true,
  async run({ quick, note, share }) {
    const figures: Record<string, number> = {};
    const ratios: Record<string, number> = {};
    const targets: Record<string, Target> = {};
    const startedAt = performance.now();
    for (const { repository, weights, name: model } of share(MODELS).slice(0, quick ? 1 : undefined)) {
      const recorderOf = (values: Record<string, number>) => (name: string, value: number, target?: Target) => {
        values[`${model}: ${name}`] = rounded(value);
        if (target !== undefined) targets[`${model}: ${name}`] = target;
        note(`${model}: ${name}: ${rounded(value)} (after ${Math.round((performance.now() - startedAt) / 1_000)} s)`);
      };
      const record: Recorder = { figure: recorderOf(figures), ratio: recorderOf(ratios), note };
      await using stack = new AsyncDisposableStack();
      const folder = stack.adopt(await mkdtemp(path.join(os.tmpdir(), 'corpgrid-drafts-')), (made) => rm(made, { recursive: true }));
      // An agent names a model after its file.
      const modelPath = path.join(folder, `${MODEL}.gguf`);
      await symlink(await hubModel(repository, weights), modelPath);
      await measureWhole(modelPath, quick ? QUICK : FULL, record);
      await measureSplit(modelPath, quick ? QUICK : FULL, record);
    }
    return { figures, ratios, targets, absent: LLAMA_SERVER === undefined ? { 'llama-server': 'set CORPGRID_LLAMA_SERVER' } : {} };
  },
};
