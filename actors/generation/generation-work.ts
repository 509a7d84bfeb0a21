import { imagesOf, MAX_IMAGE_TOKENS, USUAL_IMAGE_TOKENS } from '#contract/inference/chat-image.ts';
import type { DraftCounts } from '#contract/inference/drafts.ts';
import type { GenerationFailure } from '#contract/inference/generation-end.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';

/** Pure functions of a generation's work: the request of each attempt, limits, charges and retry pauses. Times are in milliseconds. */

export interface GenerationLimits {
  /** The timeout for finding a replica, including a model load. */
  readonly loadMs: number;
  /**
   * The timeout without a progress report before the first token, plus `readTokenMs` per prompt token, because agents from before the first
   * release send no such reports.
   */
  readonly firstTokenMs: number;
  readonly readTokenMs: number;
  /** The timeout between tokens. */
  readonly silenceMs: number;
  /** The most new attempts after lost attempts. The same limit applies separately to attempts that the generation left voluntarily. */
  readonly moves: number;
  /** The longest pause before a retry that is accepted, for example from a Retry-After header. */
  readonly waitMs: number;
  /** The timeout for the verdict of a quorum. */
  readonly judgeMs: number;
  /** The limit for all waits and attempts together, which a slow trickle of tokens or signs of life does not extend. */
  readonly totalMs: number;
}

export const LIMITS: GenerationLimits = {
  loadMs: 300_000,
  firstTokenMs: 60_000,
  readTokenMs: 100,
  silenceMs: 15_000,
  moves: 3,
  waitMs: 30_000,
  judgeMs: 600_000,
  totalMs: 6 * 3_600_000,
};

export interface WorkFailure {
  readonly code: GenerationFailure;
  readonly reason: string;
  readonly promptTokens: number;
  readonly retryAfterMs?: number;
}

/** The request for the next attempt, with the output so far. */
export function requestAt(request: GenerationRequest, tokens: readonly number[], textLength: number): GenerationRequest {
  if (tokens.length === 0) return request;
  return { ...request, resume: { tokens: [...tokens], textLength } };
}

const CHARACTERS_PER_TOKEN = 4;

/** Estimates the tokens of a request before a device has counted them: its token ids, plus a quarter of its characters. */
export function estimateTokenCount(asked: unknown): number {
  if (typeof asked === 'string') return Math.floor(asked.length / CHARACTERS_PER_TOKEN);
  if (typeof asked !== 'object' || asked === null) return 0;
  if ('mediaType' in asked) return USUAL_IMAGE_TOKENS;
  if (Array.isArray(asked) && typeof asked[0] === 'number') return asked.length;
  return Object.values(asked).reduce((sum: number, part) => sum + estimateTokenCount(part), 0);
}

/** The tokens that the key is charged for a completion or task. */
export interface TokenUsage {
  readonly promptTokens: number;
  readonly completionTokens: number;
  readonly cachedTokens: number;
  /** The draft counts of the last attempt. They do not change the charge. */
  readonly drafts?: DraftCounts | undefined;
}

/** Work for a model. */
export type ModelWork = { readonly request: GenerationRequest } | { readonly task: ModelTask };

/** The limit for any completion, far more than a context holds. */
const MAX_CHARACTERS = 64 * NO_TOKEN_LIMIT;

/** The output of a completion so far. */
export interface OutputSize {
  readonly tokens: number;
  readonly characters: number;
  readonly messages: number;
}

/**
 * Whether a device has sent more output than a completion can have, which bounds a faulty one. Text without tokens is held only to the
 * general limits, because some servers send pieces smaller than a token.
 */
export function exceedsLimits(work: ModelWork, { tokens, characters, messages }: OutputSize): boolean {
  return tokens > maxTokensOf(work) || characters > MAX_CHARACTERS || messages > NO_TOKEN_LIMIT;
}

export function maxTokensOf(work: ModelWork): number {
  return 'request' in work ? work.request.sampling.maxTokens : 0;
}

/** The number of results of a task. */
export function maxValuesOf(work: ModelWork): number {
  if ('request' in work) return 0;
  const { task } = work;
  switch (task.kind) {
    case 'embedding':
      return task.inputs.length;
    case 'rerank':
      return task.documents.length;
    case 'tokenize':
    case 'tokenize-prompt':
    case 'detokenize':
      return 1;
    case 'score':
      return task.tokens.length;
    case 'score-prompt':
      // A token covers at least one byte, except for a begin token, a leading space and the end token.
      return (typeof task.prompt === 'string' ? Buffer.byteLength(task.prompt) : task.prompt.length) + 3;
    case 'audit':
      // Two more for the end token and the likelihoods.
      return task.tokens.length + 2;
  }
}

/** What a chat template adds itself: a default system prompt, and instructions for calling tools. */
const MAX_TEMPLATE_TOKENS = 4_096;

/**
 * Limits a device's reported usage to what is possible, because the device may lie and a key is charged for it. A prompt token covers at
 * least one byte, and a completion has no more tokens than have arrived. If the engine reports no tokens, the limit is the bytes of the
 * text plus an end token; hidden reasoning cannot be verified and is not charged.
 */
export function chargeable(
  reported: TokenUsage,
  work: ModelWork,
  { tokens, output }: { readonly tokens: number; readonly output: { readonly text: string } },
): TokenUsage {
  const max = reported.promptTokens > MAX_TEMPLATE_TOKENS ? MAX_TEMPLATE_TOKENS + maxPromptTokens(work) : MAX_TEMPLATE_TOKENS;
  const promptTokens = Math.min(reported.promptTokens, max);
  const answered = tokens > 0 ? tokens : Math.min(maxTokensOf(work), Buffer.byteLength(output.text) + 1);
  const { drafts } = reported;
  return {
    promptTokens,
    completionTokens: Math.min(reported.completionTokens, answered),
    cachedTokens: Math.min(reported.cachedTokens, promptTokens),
    ...(drafts && { drafts: { ...drafts, accepted: Math.min(drafts.accepted, drafts.proposed, answered) } }),
  };
}

/** An upper bound for the prompt's tokens. The JSON around the texts is longer than the tokens that a template adds per message. */
function maxPromptTokens(work: ModelWork): number {
  const bytes = Buffer.byteLength(JSON.stringify(work));
  if ('request' in work) return imagesOf(work.request).reduce((sum, { data }) => sum - data.length + MAX_IMAGE_TOKENS, bytes);
  // A query is read with each of its documents.
  if (work.task.kind !== 'rerank') return bytes;
  return bytes + work.task.documents.length * Buffer.byteLength(work.task.query);
}

const BACKOFF = { minMs: 250, maxMs: Infinity, jitter: 0.5 };

/**
 * The pause before the same replica is tried again: at least what it requested, and otherwise 250 ms, doubled per lost attempt. A jitter of
 * ±50% spreads requests that were refused together.
 *
 * @param random a uniform random number in [0, 1)
 */
export function pauseBefore({ retryAfterMs }: WorkFailure, moves: number, random: number): number {
  const pause = backoffMs(Math.max(1, moves), BACKOFF, () => random);
  return Math.max(pause, retryAfterMs ?? 0);
}
