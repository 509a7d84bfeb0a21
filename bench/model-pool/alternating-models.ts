import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { MIB } from '#contract/primitives.ts';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import type { Grid } from '#tests/support/grid.ts';
import { HAS_OLLAMA, startOllama } from '#tests/support/ollama.ts';

import { type BenchmarkOptions, type Findings, rounded } from '../benchmark.ts';
import { writeRandomModel } from '../inference/random-model.ts';
import { enginesBelow } from './engine-processes.ts';
import { CONTEXT, generate, type Server } from './generate.ts';

const MODELS = ['first', 'second'];
const CLIENTS_EACH = 2;
const TOKENS = 24;

/** Two clients per model, each with one request at a time. Both models have been loaded once before. */
async function measure(server: Server, { quick, note }: BenchmarkOptions): Promise<{ seconds: number; errors: number; vectors: string }> {
  for (const model of MODELS) await generate(server, model, 1);
  const startedAt = performance.now();
  let errors = 0;
  async function client(model: string): Promise<void> {
    for (let n = 0; n < (quick ? 3 : 20); n++)
      await generate(server, model, TOKENS).catch((error: unknown) => note(`error ${++errors}: ${String(error)}`));
  }
  await Promise.all(MODELS.flatMap((model) => Array.from({ length: CLIENTS_EACH }, () => client(model))));
  const seconds = rounded((performance.now() - startedAt) / 1_000);
  const [engine, ...more] = enginesBelow(process.pid);
  if (engine === undefined || more.length > 0) throw new Error('exactly one model should be loaded');
  note(`two models in turn: ${seconds} s with ${engine.vectors}`);
  return { seconds, errors, vectors: engine.vectors };
}

/** Four clients on two models of which a machine holds one: the grid's by its memory limit, and Ollama by its limit of loaded models. */
export async function alternatingModels(grid: Grid, options: BenchmarkOptions): Promise<Findings> {
  const fileOf = (model: string): string => path.join(grid.folder, `${model}.gguf`);
  let needsBytes = 0;
  for (const [n, model] of MODELS.entries()) {
    // The files must differ, or Ollama would load one for both names.
    writeRandomModel(fileOf(model), { wordsOnly: true, layers: options.quick ? 2 : 12, contextLength: CONTEXT * (n + 1) });
    await grid.corpgrid('models', 'pull', '--no-trial', fileOf(model), '--name', model, '--context', String(CONTEXT));
    needsBytes = (await grid.client.configureModel(model, { sequences: CLIENTS_EACH, drafts: false })).needsBytes ?? 0;
  }
  const more = ['--memory', `${Math.ceil((1.2 * needsBytes) / MIB)}M`];
  const agent = await grid.startAgent('small', { slots: 0, threads: 1, dedicated: true, more });
  await untilPresent(grid, [agent.device]);
  const ours = await measure({ url: grid.url, key: grid.adminKey }, options);
  await agent.stop();
  const own = { figures: { turnsSeconds: ours.seconds, turnsErrors: ours.errors }, ratios: {}, targets: { turnsErrors: { atMost: 0 } } };
  if (!HAS_OLLAMA) return { ...own, absent: { Ollama: 'set CORPGRID_OLLAMA, or put ollama on the PATH' } };

  const ollama = await startOllama({ OLLAMA_MAX_LOADED_MODELS: '1', OLLAMA_NUM_PARALLEL: String(CLIENTS_EACH) });
  try {
    for (const model of MODELS) await ollama.create(model, [await readFile(fileOf(model))]);
    const { seconds, errors, vectors } = await measure({ url: ollama.url, key: 'none' }, options);
    return {
      figures: { ...own.figures, ollamaTurnsSeconds: seconds, ollamaTurnsErrors: errors },
      ratios: { 'turns/Ollama': rounded(ours.seconds / seconds) },
      targets: { ...own.targets, 'turns/Ollama': { atMost: 1 } },
      absent:
        vectors === ours.vectors ? {} : { 'Ollama with equal vector instructions': `it uses ${vectors}, and the grid ${ours.vectors}` },
    };
  } finally {
    await ollama.stop();
  }
}
