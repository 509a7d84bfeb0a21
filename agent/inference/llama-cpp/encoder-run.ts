import type { Token } from 'node-llama-cpp';

import type { ModelTask } from '#contract/inference/model-task.ts';
import { relevanceOf } from '#contract/inference/relevance.ts';

import { shortReason, type TaskValues } from '../host-protocol.ts';
import { unitVector, vectorBytes } from '../unit-vector.ts';
import { embeddingInput, pairInputs } from './text/encoder-input.ts';
import { Failure } from './failure.ts';
import type { NumberContext } from './number-contexts.ts';
import type { TaskOptions } from './task-options.ts';

/** Embedding and reranking tasks. All inputs are tokenized and checked before the engine reads the first. */

/** Results are reported when their inputs have this many tokens together, because each message takes CPU time from the engine's threads. */
const TOKENS_PER_REPORT = 2_048;

/** @throws Failure */
export async function embed({ inputs, truncation }: Extract<ModelTask, { kind: 'embedding' }>, options: TaskOptions): Promise<void> {
  const { loaded, evaluating, pause } = options;
  // The engine would return a reranker's single score as a vector.
  if (loaded.purpose === 'scores') throw new Failure('UNSUPPORTED', 'The model is a reranker and does not compute embeddings');
  const context = await evaluating(loaded.embedder()).catch(unsupported);
  const { settings } = context;
  const read = await readAll(inputs, options, (input, i) => embeddingInput(input, `input ${i}`, { loaded, settings, truncation, pause }));
  await computeAll(context, read, options, (outputs) => ({ vectors: outputs.map(settings.normalize ? unitVector : vectorBytes) }));
}

/** @throws Failure */
export async function rank(
  { query, documents, truncation, instruction }: Extract<ModelTask, { kind: 'rerank' }>,
  options: TaskOptions,
): Promise<void> {
  const { loaded, evaluating, pause } = options;
  if (loaded.purpose !== 'scores') throw new Failure('UNSUPPORTED', 'The model is not a reranker');
  const context = await evaluating(loaded.ranker()).catch(unsupported);
  const pairOf = await pairInputs(query, { loaded, settings: context.settings, truncation, instruction, pause });
  const read = await readAll(documents, options, (document, i) => pairOf(document, `document ${i}`));
  const { architecture } = loaded.model.fileInfo.metadata.general;
  await computeAll(context, read, options, (outputs) => ({ scores: outputs.map(([output = 0]) => relevanceOf(output, architecture)) }));
}

async function readAll<T>(
  inputs: readonly T[],
  { cancelled, pause }: TaskOptions,
  read: (input: T, index: number) => Promise<Token[]>,
): Promise<Token[][]> {
  const all: Token[][] = [];
  let unpaused = 0;
  for (const [index, input] of inputs.entries()) {
    if (cancelled.aborted) break;
    const tokens = await read(input, index);
    all.push(tokens);
    if ((unpaused += tokens.length) < TOKENS_PER_REPORT) continue;
    unpaused = 0;
    await pause();
  }
  return all;
}

async function computeAll(
  context: NumberContext,
  inputs: readonly (readonly Token[])[],
  { evaluating, cancelled, count, values }: TaskOptions,
  valuesOf: (outputs: number[][]) => Omit<TaskValues, 'from'>,
): Promise<void> {
  const outputs: number[][] = [];
  let unreported = 0;
  for (const [index, tokens] of inputs.entries()) {
    if (cancelled.aborted) return;
    count(tokens.length);
    outputs.push(await evaluating(context.compute(tokens)));
    if ((unreported += tokens.length) < TOKENS_PER_REPORT && index < inputs.length - 1) continue;
    unreported = 0;
    values({ from: index + 1 - outputs.length, ...valuesOf(outputs.splice(0)) });
  }
}

function unsupported(error: unknown): never {
  throw new Failure('UNSUPPORTED', `The model cannot do this: ${shortReason(error)}`);
}
