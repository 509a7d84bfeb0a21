import type { Token } from 'node-llama-cpp';

import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';

import type { Credit } from '../credit.ts';
import type { Ending } from '../host-protocol.ts';
import { PenaltyHistory } from '../penalty-history.ts';
import type { Place } from '../reasoning.ts';
import type { TokenBatcher } from '../token-batcher.ts';
import { createAnswerText } from './text/answer-text.ts';
import { type LastToken, lastLikelihoods } from './last-likelihoods.ts';
import { likelihoodOf } from './likelihood.ts';
import type { LoadedModel } from './loaded-model.ts';
import { prefill } from './prefill.ts';
import type { Turns } from './rounds.ts';
import type { SequencePool } from './sequence-pool.ts';
import type { GrammarState, Sequence } from './sequence.ts';
import { createTokenSource, type TokenSource } from './token-source.ts';

export interface RunOptions {
  readonly loaded: LoadedModel;
  readonly pool: SequencePool;
  readonly tenant: string | undefined;
  readonly prompt: readonly Token[];
  /** Whether the prompt ends inside the reasoning. */
  readonly place: Place;
  readonly grammar: GrammarState | undefined;
  readonly request: GenerationRequest;
  /** Whether to compute the likelihoods after the last token. */
  readonly likelihoods: boolean;
  /** Called before that computation, so that the client does not wait for it. */
  readonly onEnding: (ending: Ending) => void;
  readonly credit: Credit;
  readonly batcher: TokenBatcher;
  readonly cancelled: AbortSignal;
  readonly rounds: Turns;
}

export interface RunResult {
  readonly outcome: 'stop' | 'length' | 'cancelled';
  readonly completionTokens: number;
  /** The number of prompt tokens that were reused from an earlier request. */
  readonly cachedTokens: number;
  readonly likelihoods?: readonly number[] | undefined;
}

/** The result of sampling, with the last token. */
interface RunOutput extends Pick<RunResult, 'outcome' | 'completionTokens'> {
  readonly last: Token | undefined;
}

/**
 * Runs one generation on a sequence of the pool. It ends at an end token or stop string (`stop`), at the token limit or the end of the
 * context (`length`), or within one batch of a cancellation. A resumed generation first reads the prompt and the completion so far.
 *
 * The same seed gives the same tokens only if the generation is alone in its batches, because a shared batch is summed in another order. A
 * deterministic generation therefore gets its own batches, which alternate with those of the others.
 */
export async function runGeneration(options: RunOptions): Promise<RunResult> {
  const { pool, request, cancelled } = options;
  const before = (request.resume?.tokens ?? []).map((token) => token as Token);
  const tokens = [...options.prompt, ...before];
  const { sequence, cached } = await pool.acquire(tokens, options.tenant, request.deterministic === true);
  try {
    const { rounds } = options;
    // A deterministic generation rereads its earlier tokens one by one, as they were first computed. A batch would round differently.
    const pieces =
      request.deterministic === true
        ? [...rounds.piecesOf(options.prompt), ...before.map((token) => [token])]
        : rounds.piecesBeforeAnswer(tokens.slice(cached));
    const last = pieces.pop() ?? [];
    await prefill(sequence, pieces, options, request.deterministic === true);
    const result = cancelled.aborted
      ? { outcome: 'cancelled' as const, completionTokens: before.length, last: undefined }
      : await generate(sequence, { last, before }, options);
    const { outcome, completionTokens } = result;
    const counts = { completionTokens, cachedTokens: Math.min(cached, options.prompt.length) };
    const end = lastOf(result, options);
    if (end === undefined || outcome === 'cancelled') {
      pool.release(sequence);
      return { outcome, ...counts };
    }
    options.onEnding({ outcome, promptTokens: options.prompt.length, ...counts });
    return { outcome, ...counts, likelihoods: await pool.releaseAfter(sequence, lastLikelihoods(sequence, end, rounds)) };
  } catch (error) {
    await pool.discard(sequence);
    throw error;
  }
}

/** The token after which the likelihoods are computed. Undefined if none are requested, or the context is full. */
function lastOf({ completionTokens, last }: RunOutput, { likelihoods, prompt, loaded }: RunOptions): LastToken | undefined {
  const at = prompt.length + completionTokens - 1;
  return likelihoods && last !== undefined && at + 1 < loaded.options.contextSize ? { token: last, at } : undefined;
}

/** The input from which a generation continues. */
interface Beginning {
  /** The last input tokens, which are not computed yet. */
  readonly last: readonly Token[];
  /** The completion so far, if it is resumed. */
  readonly before: readonly Token[];
}

async function generate(sequence: Sequence, beginning: Beginning, options: RunOptions): Promise<RunOutput> {
  const { sampling } = options.request;
  const history = new PenaltyHistory(sampling, options.prompt, beginning.before);
  const { grammar } = options;
  const held = createTokenSource({ sequence, sampling, grammar, history });
  // The grammar does not apply to the reasoning.
  const free = grammar === undefined ? held : createTokenSource({ sequence, sampling, grammar: undefined, history });
  try {
    return await sample({ held, free }, history, beginning, options);
  } finally {
    await free.end();
    await held.end();
  }
}

/** `held` samples with the grammar, and `free` samples the reasoning without it. */
interface Sources {
  readonly held: TokenSource;
  readonly free: TokenSource;
}

async function sample(sources: Sources, history: PenaltyHistory, { last, before }: Beginning, options: RunOptions): Promise<RunOutput> {
  const { loaded, request, prompt, grammar, credit, batcher, cancelled, rounds } = options;
  const { sampling } = request;
  const text = createText(options);
  const max = Math.min(sampling.maxTokens, loaded.options.contextSize - prompt.length);
  let completionTokens = before.length;
  let unread = last;
  let lastToken = before.at(-1);

  /** @param rest also send the held-back text. A cancelled generation keeps it, because another device may complete the character. */
  const settle = (outcome: RunResult['outcome'], rest: boolean): RunOutput => {
    if (rest) batcher.addText(text.end());
    batcher.flush();
    return { outcome, completionTokens, last: lastToken };
  };

  for (const token of before) {
    if (!text.thinking) grammar?.accept(token);
    const shown = text.push(token);
    batcher.addText(shown.text);
    // The previous device had reached a stop string, but its report of the end was lost.
    if (shown.stopped) return settle('stop', false);
  }
  while (completionTokens < max) {
    if (credit.exhausted) batcher.flush(); // the consumer may be waiting for them before it grants more
    await credit.take();
    if (cancelled.aborted) return settle('cancelled', false);
    const alone = unread.length > 1 || request.deterministic === true;
    const { thinking } = text;
    const source = thinking ? sources.free : sources.held;
    const work = (): ReturnType<TokenSource['next']> => source.next(unread, completionTokens);
    const isFirst = !alone && completionTokens === before.length;
    const next = await (isFirst ? rounds.takeFirst(work) : rounds.take(unread.length, work, alone));
    if (cancelled.aborted) return settle('cancelled', false);
    if (next === null || text.isEnd(next.token)) return settle('stop', true);
    const { token, raw } = next;
    // The engine's own sampler advances the grammar itself.
    if (raw !== undefined && !thinking) grammar?.accept(token);
    completionTokens += 1;
    history.push(token);
    unread = [token];
    lastToken = token;
    const shown = text.push(token);
    if (thinking !== text.thinking && sources.free !== sources.held) await source.end();
    batcher.add(token, shown.text, raw === undefined ? undefined : likelihood(token, raw, options));
    if (shown.stopped) return settle('stop', false);
  }
  return settle('length', true);
}

function likelihood(token: number, raw: ReadonlyMap<number, number>, { loaded, request }: RunOptions): TokenLogprob {
  return likelihoodOf(token, raw, request.sampling.logprobs ?? 0, (id) => loaded.bytesOf(id as Token));
}

/** The completion's text, without the part that the previous device has already reported. */
function createText({ loaded, request, place }: RunOptions): ReturnType<typeof createAnswerText> {
  const all = createAnswerText({ loaded, request, place });
  let known = request.resume?.textLength ?? 0;
  const unseen = (text: string): string => {
    const skipped = Math.min(known, text.length);
    known -= skipped;
    return text.slice(skipped);
  };
  return {
    get thinking() {
      return all.thinking;
    },
    push(token) {
      const { text, stopped } = all.push(token);
      return { text: unseen(text), stopped };
    },
    isEnd: all.isEnd,
    stopTokens: all.stopTokens,
    end: () => unseen(all.end()),
  };
}
