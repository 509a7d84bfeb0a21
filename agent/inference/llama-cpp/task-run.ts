import type { Token } from 'node-llama-cpp';

import { MAX_TOKENIZED, type ModelTask } from '#contract/inference/generation.ts';

import { type GenerationEnd, shortReason, type TaskValues } from '../host-protocol.ts';
import { unitVector } from '../unit-vector.ts';
import { audit, type AuditOptions, distributionsAtOnce } from './audit-run.ts';
import type { LoadedModel } from './loaded-model.ts';
import { Failure } from './failure.ts';
import { logprobOf } from './likelihood.ts';
import { prefill } from './prefill.ts';
import type { PromptRequest, PromptTokens } from './prompt.ts';
import type { Turns } from './rounds.ts';
import { UNFILTERED } from './sequence.ts';
import type { SequencePool } from './sequence-pool.ts';
import { runTokenizerTask } from './tokenizer-task.ts';

type ScoreTask = Extract<ModelTask, { kind: 'score' }>;

export interface TaskOptions {
  readonly loaded: LoadedModel;
  readonly pool: SequencePool;
  readonly tenant: string | undefined;
  /**
   * Tokenizes a task's prompt, and checks that it fits the context (or `room` tokens) together with the tokens to score. @throws Failure
   */
  readonly promptOf: (task: PromptRequest, room?: number) => Promise<PromptTokens>;
  readonly grammarOf: AuditOptions['grammarOf'];
  readonly cancelled: AbortSignal;
  readonly rounds: Turns;
  /** Wraps each engine call outside of `rounds`, so that the watchdog knows that the engine is busy. */
  readonly evaluating: <T>(work: Promise<T>) => Promise<T>;
  /** Adds to the number of input tokens. */
  readonly count: (tokens: number) => void;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
  readonly values: (values: TaskValues) => void;
}

/** Runs a task with numeric results, and reports the values as they are computed. @throws Failure */
export async function runTask(task: ModelTask, options: TaskOptions): Promise<GenerationEnd> {
  let promptTokens = 0;
  const counting: TaskOptions = {
    ...options,
    count(tokens) {
      promptTokens += tokens;
      options.count(tokens);
    },
  };
  if (task.kind === 'embedding') await embed(task.inputs, counting);
  else if (task.kind === 'rerank') await rank(task, counting);
  else if (task.kind === 'audit') await audit(task, counting);
  else if (task.kind === 'tokenize' || task.kind === 'detokenize')
    options.values(await runTokenizerTask(task, options.loaded, options.pause));
  else if (task.kind === 'tokenize-prompt')
    options.values({ from: 0, tokens: (await options.promptOf(task.request, MAX_TOKENIZED)).tokens });
  else await score(task, counting);
  return { outcome: options.cancelled.aborted ? 'cancelled' : 'stop', promptTokens, completionTokens: 0 };
}

async function embed(inputs: readonly (string | readonly number[])[], options: TaskOptions): Promise<void> {
  const { loaded, evaluating, cancelled, count, values } = options;
  // The library would return a reranker's single score as a vector.
  if (loaded.purpose === 'scores') throw new Failure('UNSUPPORTED', 'The model is a reranker and does not compute embeddings');
  const embedder = await evaluating(loaded.embedder()).catch(unsupported);
  for (const [from, input] of inputs.entries()) {
    if (cancelled.aborted) return;
    const name = `input ${from}`;
    const given = typeof input === 'string' ? await tokensOf(input, { name, option: undefined }, options) : ([...input] as Token[]);
    // The library appends to the array that it is given, so pass a copy.
    const length = embedder.calculateInputLength([...given]);
    checkLength(length, loaded, name);
    count(length);
    const { vector } = await evaluating(embedder.getEmbeddingFor(given));
    values({ from, vectors: [unitVector(vector)] });
  }
}

async function rank({ query, documents }: Extract<ModelTask, { kind: 'rerank' }>, options: TaskOptions): Promise<void> {
  const { loaded, evaluating, cancelled, count, values } = options;
  const ranker = await evaluating(loaded.ranker()).catch(unsupported);
  const asked = await tokensOf(query, { name: 'query', option: 'trimLeadingSpace' }, options);
  for (const [from, document] of documents.entries()) {
    if (cancelled.aborted) return;
    const name = `document ${from}`;
    const read = await tokensOf(document, { name, option: 'trimLeadingSpace' }, options);
    const length = ranker.calculateInputLength([...asked], [...read]);
    checkLength(length, loaded, `${name} with the query`);
    count(length);
    values({ from, scores: [await evaluating(ranker.rank([...asked], read))] });
  }
}

/**
 * Scores tokens by teacher forcing: appends them to the prompt and reads the model's distribution at each position. Positions are computed
 * in batches, so this costs much less than generating.
 */
async function score(task: ScoreTask, options: TaskOptions): Promise<void> {
  const { loaded, pool, cancelled, rounds, count, values } = options;
  const { tokens: prompt } = await options.promptOf({ ...task, resume: { tokens: task.tokens, textLength: 0 } });
  count(prompt.length + task.tokens.length);
  const tokens = task.tokens.map((token) => token as Token);
  const atOnce = distributionsAtOnce(loaded);
  const { sequence, cached } = await pool.acquire(prompt, options.tenant, false);
  try {
    const last = prompt.length - 1;
    await prefill(sequence, rounds.piecesOf(prompt.slice(cached, last)), options);
    // Each token is scored by the distribution after its predecessor.
    const before = [...prompt.slice(last), ...tokens.slice(0, -1)];
    for (let from = 0; from < tokens.length && !cancelled.aborted; from += atOnce) {
      const rows = before.slice(from, from + atOnce);
      const read = { result: 'distribution', sampler: UNFILTERED } as const;
      const results = await rounds.take(rows.length, () => sequence.predict(rows.map((token) => ({ token, read }))), true);
      const logprobs: number[] = [];
      const gaps: number[] = [];
      for (const [i, result] of results.entries()) {
        const raw = result?.distribution;
        const token = tokens[from + i];
        if (raw === undefined || token === undefined) throw new Error('the engine left a token out');
        const logprob = logprobOf(raw, token);
        let max = 0;
        for (const probability of raw.values()) if (probability > max) max = probability;
        logprobs.push(logprob);
        gaps.push(Math.max(0, Math.min(0, Math.log(max)) - logprob));
      }
      values({ from, logprobs, gaps });
    }
    pool.release(sequence);
  } catch (error) {
    await pool.discard(sequence);
    throw error;
  }
}

function unsupported(error: unknown): never {
  throw new Failure('UNSUPPORTED', `The model cannot do this: ${shortReason(error)}`);
}

/** Tokenizes as the library would, without blocking other generations. @throws Failure if the tokens exceed the context */
function tokensOf(
  text: string,
  { name, option }: { readonly name: string; readonly option: 'trimLeadingSpace' | undefined },
  { loaded, pause }: TaskOptions,
): Promise<Token[]> {
  const { contextSize } = loaded.options;
  return loaded.tokenizer.read([{ text, special: false, option }], { room: contextSize - 1, contextSize, name, pause });
}

function checkLength(length: number, { options }: LoadedModel, what: string): void {
  if (length >= options.contextSize)
    throw new Failure('CONTEXT_LENGTH', `The ${what} has ${length} tokens and the model's context holds ${options.contextSize}.`, length);
}
