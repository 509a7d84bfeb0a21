import type { ModelPurpose } from '#contract/gguf/gguf-purpose.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { relevanceOf } from '#contract/inference/relevance.ts';

import type { TaskValues } from '../host-protocol.ts';
import { Failure } from '../llama-cpp/failure.ts';
import { unitVector, vectorBytes } from '../unit-vector.ts';
import { embeddingInput, type EncoderText, pairInputs, type Tokens } from './encoder-input.ts';

/** Embedding and reranking tasks. All inputs are tokenized and checked before the engine reads the first. */

/** Results are reported when their inputs have this many tokens together, because each message takes CPU time from the engine's threads. */
const TOKENS_PER_REPORT = 2_048;

export type EncoderTask = Extract<ModelTask, { kind: 'embedding' | 'rerank' }>;

export interface EncoderRun {
  readonly cancelled: AbortSignal;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
  readonly count: (tokens: number) => void;
  readonly values: (values: TaskValues) => void;
  /** The engine's output for each input, in order. */
  readonly outputsOf: (inputs: readonly Tokens[]) => AsyncIterable<number[]>;
}

/** An engine would return a reranker's single score as a vector. @throws Failure */
export function checkPurpose({ kind }: EncoderTask, purpose: ModelPurpose): void {
  if ((kind === 'rerank') === (purpose === 'scores')) return;
  throw new Failure('UNSUPPORTED', `The model is ${kind === 'rerank' ? 'not a reranker' : 'a reranker and does not compute embeddings'}`);
}

/** @throws Failure */
export async function runEncoderTask(task: EncoderTask, model: EncoderText, architecture: string, run: EncoderRun): Promise<void> {
  const { truncation, firstIndex = 0 } = task;
  const options = { model, truncation };
  if (task.kind === 'embedding') {
    const read = await readAll(task.inputs, run, (input, i) => embeddingInput(input, `input ${firstIndex + i}`, options));
    return computeAll(read, run, (outputs) => ({ vectors: outputs.map(model.settings.normalize ? unitVector : vectorBytes) }));
  }
  const pairOf = await pairInputs(task.query, options);
  const read = await readAll(task.documents, run, (document, i) => pairOf(document, `document ${firstIndex + i}`));
  return computeAll(read, run, (outputs) => ({ scores: outputs.map(([output = 0]) => relevanceOf(output, architecture)) }));
}

async function readAll<T>(
  inputs: readonly T[],
  { cancelled, pause }: EncoderRun,
  read: (input: T, index: number) => Promise<Tokens>,
): Promise<Tokens[]> {
  const all: Tokens[] = [];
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
  inputs: readonly Tokens[],
  { outputsOf, cancelled, count, values }: EncoderRun,
  valuesOf: (outputs: number[][]) => Omit<TaskValues, 'from'>,
): Promise<void> {
  const outputs: number[][] = [];
  let unreported = 0;
  let done = 0;
  for await (const output of outputsOf(cancelled.aborted ? [] : inputs)) {
    const tokens = inputs[done++]?.length ?? 0;
    count(tokens);
    outputs.push(output);
    if ((unreported += tokens) >= TOKENS_PER_REPORT || done === inputs.length) {
      unreported = 0;
      values({ from: done - outputs.length, ...valuesOf(outputs.splice(0)) });
    }
    if (cancelled.aborted) return;
  }
}
