import type { Token } from 'node-llama-cpp';

import type { DraftCounts } from '#contract/inference/drafts.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';

import type { Credit } from '../credit.ts';
import type { Ending } from '../host-protocol.ts';
import { PenaltyHistory } from '../penalty-history.ts';
import type { ReasoningState } from '../reasoning.ts';
import type { TokenBatcher } from '../token-batcher.ts';
import { Drafter } from './drafts/drafter.ts';
import { type AnswerText, createAnswerText } from './text/answer-text.ts';
import type { MarkedPrompt } from './text/prompt-marks.ts';
import { type LastToken, lastLikelihoods } from './last-likelihoods.ts';
import type { LoadedModel } from './loaded-model.ts';
import { prefillExactly, prefillShared } from './prefill.ts';
import type { PromptReader } from './prompt-reader.ts';
import type { GenerationRounds } from './rounds.ts';
import type { SequencePool } from './sequence-pool.ts';
import type { GrammarState, Sequence } from './sequence.ts';
import { createTokenSource, type SampledToken, type TokenSource } from './token-source.ts';

export interface RunOptions {
  readonly loaded: LoadedModel;
  readonly pool: SequencePool;
  readonly tenant: string | undefined;
  readonly prompt: readonly Token[];
  /** The prompt with the positions at which its cache is worth a checkpoint. */
  readonly marked: MarkedPrompt;
  /** Whether the prompt ends inside the reasoning. */
  readonly place: ReasoningState;
  readonly grammar: GrammarState | undefined;
  readonly request: GenerationRequest;
  /** Whether to compute the likelihoods after the last token. */
  readonly likelihoods: boolean;
  /** Whether the model's settings permit drafts. */
  readonly drafts: boolean;
  /** Called before the likelihoods are computed, so that the client does not wait for them. */
  readonly onEnding: (ending: Ending) => void;
  readonly credit: Credit;
  readonly batcher: TokenBatcher;
  readonly cancelled: AbortSignal;
  /** Schedules the engine's batches; each batch is called a round. */
  readonly rounds: GenerationRounds;
}

export interface RunResult {
  readonly outcome: 'stop' | 'length' | 'cancelled';
  readonly completionTokens: number;
  /** The number of prompt tokens that were reused from another request. */
  readonly cachedTokens: number;
  readonly drafts?: DraftCounts | undefined;
  readonly likelihoods?: readonly number[] | undefined;
}

/** The result of sampling, with the last token. */
interface RunOutput extends Pick<RunResult, 'outcome' | 'completionTokens' | 'drafts'> {
  readonly last: Token | undefined;
}

/**
 * Runs one generation on a sequence of the pool. It ends at an end token or stop string (`stop`), at the token limit or the end of the
 * context (`length`), or within one batch of a cancellation. A resumed generation first reads the prompt and the completion so far.
 *
 * The same seed gives the same tokens only if each has a batch of its own, because a larger batch is summed in another order. A
 * deterministic generation therefore has no drafts and gets its own batches, which alternate with those of the others.
 */
export async function runGeneration(options: RunOptions): Promise<RunResult> {
  const { pool, request, marked, cancelled } = options;
  const before = (request.resume?.tokens ?? []).map((token) => token as Token);
  const tokens = [...options.prompt, ...before];
  const canWait = (request.priority ?? 0) < 0;
  const acquired = await pool.acquire(tokens, options.tenant, request.deterministic === true, {
    replyAt: marked.followsUser ? marked.replyAt : undefined,
    // The items of a batch would displace the conversations, and a deterministic request reuses nothing.
    isWorthSaving: !canWait && request.deterministic !== true,
    reading: { canWait, cancelled },
  });
  const { sequence, reader } = acquired;
  try {
    const { rounds } = options;
    const { last, cached } =
      request.deterministic === true
        ? await prefillExactly(sequence, options.prompt, before, options)
        : await prefillShared(acquired, marked, tokens, options);
    const result: RunOutput = cancelled.aborted
      ? { outcome: 'cancelled', completionTokens: before.length, last: undefined }
      : await generate(sequence, { last, before, reader }, options);
    const { outcome, completionTokens, drafts } = result;
    const counts = { completionTokens, cachedTokens: Math.min(cached, options.prompt.length), ...(drafts && { drafts }) };
    const end = likelihoodTokenOf(result, options);
    if (end === undefined || outcome === 'cancelled') {
      pool.release(sequence);
      return { outcome, ...counts };
    }
    options.onEnding({ outcome, promptTokens: options.prompt.length, ...counts });
    return { outcome, ...counts, likelihoods: await pool.releaseAfter(sequence, lastLikelihoods(sequence, end, rounds), canWait) };
  } catch (error) {
    await pool.discard(sequence);
    throw error;
  }
}

/** The token after which the likelihoods are computed. Undefined if none are requested, or the context is full. */
function likelihoodTokenOf({ completionTokens, last }: RunOutput, { likelihoods, prompt, loaded }: RunOptions): LastToken | undefined {
  const at = prompt.length + completionTokens - 1;
  return likelihoods && last !== undefined && at + 1 < loaded.options.contextSize ? { token: last, at } : undefined;
}

/** The input from which a generation continues. */
interface Beginning {
  /** The last input tokens, which are not computed yet. */
  readonly last: readonly Token[];
  /** The completion so far, if it is resumed. */
  readonly before: readonly Token[];
  readonly reader: PromptReader | undefined;
}

async function generate(sequence: Sequence, beginning: Beginning, options: RunOptions): Promise<RunOutput> {
  const { loaded, request, prompt, grammar } = options;
  const { sampling } = request;
  const text = createText(options);
  const history = new PenaltyHistory(sampling, prompt, beginning.before);
  const shared = { sequence, sampling, history, isEnd: text.isEnd, bytesOf: loaded.bytesOf };
  const constrained = createTokenSource({ ...shared, grammar });
  // The grammar does not apply to the reasoning.
  const unconstrained = grammar === undefined ? constrained : createTokenSource({ ...shared, grammar: undefined });
  // One source verifies a whole draft, so the source must not change between tokens.
  const canDraft =
    options.drafts && request.deterministic !== true && !sequence.isRecurrent && !(unconstrained !== constrained && text.mayThink);
  const drafter = canDraft ? new Drafter({ loaded, prompt, before: beginning.before, grammar }) : undefined;
  try {
    return await sample({ constrained, unconstrained, drafter }, text, beginning, options);
  } finally {
    await unconstrained.end();
    await constrained.end();
  }
}

/** `constrained` samples with the grammar, and `unconstrained` samples the reasoning without it. */
interface Sources {
  readonly constrained: TokenSource;
  readonly unconstrained: TokenSource;
  readonly drafter: Drafter | undefined;
}

async function sample(sources: Sources, text: AnswerText, { last, before, reader }: Beginning, options: RunOptions): Promise<RunOutput> {
  const { loaded, request, prompt, grammar, credit, batcher, cancelled, rounds } = options;
  const { drafter } = sources;
  const room = loaded.options.contextSize - prompt.length;
  const max = Math.min(request.sampling.maxTokens, room);
  let completionTokens = before.length;
  let unread = last;
  let lastToken = before.at(-1);
  /** The tokens of the last batch that are not reported yet. All but its last one are accepted draft tokens. */
  let unreported: (SampledToken | null)[] = [];
  const drafts = { proposed: 0, accepted: 0 };

  /** @param sendsHeldText false after a stop string, and after a cancellation, where another device may complete a partial character */
  const settle = (outcome: RunResult['outcome'], sendsHeldText: boolean): RunOutput => {
    if (sendsHeldText) batcher.addText(text.end());
    batcher.flush();
    return { outcome, completionTokens, last: lastToken, drafts: drafts.proposed > 0 ? drafts : undefined };
  };

  function nextBatch(source: TokenSource): ReturnType<TokenSource['next']> {
    const alone = unread.length > 1 || request.deterministic === true;
    const { forced, draftRoom = Infinity } = text.budget ?? {};
    if (forced !== undefined) return rounds.take(unread.length, () => source.force(unread, forced), alone);
    const work = (draft: readonly Token[]): ReturnType<TokenSource['next']> => source.next(unread, completionTokens, draft);
    if (!alone && completionTokens === before.length) return rounds.takeFirst(() => work([]));
    if (alone || drafter === undefined) return rounds.take(unread.length, () => work([]), alone);
    const { tokens, chances } = drafter.propose(Math.min(draftRoom, max - completionTokens - 1));
    return rounds.takeDraft({ chances, room: Math.min(draftRoom, room - completionTokens) }, (length) => {
      drafts.proposed += length;
      // Any token can fill a draft up to the length of the others in its round.
      return work(Array.from({ length }, (_, n) => tokens[n] ?? (0 as Token)));
    });
  }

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
    const { thinking } = text;
    const source = thinking ? sources.unconstrained : sources.constrained;
    if (unreported.length === 0) unreported = await nextBatch(source);
    reader?.finish();
    if (cancelled.aborted) return settle('cancelled', false);
    const next = unreported.shift();
    if (next == null) return settle('stop', true);
    const { token, logprob } = next;
    completionTokens += 1;
    if (unreported.length > 0) drafts.accepted += 1;
    drafter?.push(token);
    unread = [token];
    lastToken = token;
    const shown = text.push(token);
    if (thinking !== text.thinking && sources.unconstrained !== sources.constrained) await source.end();
    batcher.add(token, shown.text, logprob);
    if (shown.stopped) return settle('stop', false);
  }
  return settle('length', true);
}

/** The completion's text, without the part that the previous device has already reported. */
function createText({ loaded, request, place }: RunOptions): AnswerText {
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
    mayThink: all.mayThink,
    budget: all.budget,
    isEnd: all.isEnd,
    stopTokens: all.stopTokens,
    end: () => unseen(all.end()),
  };
}
