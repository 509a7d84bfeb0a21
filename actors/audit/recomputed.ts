import { traitsOf } from '#contract/inference/model-settings.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { type AnswerStatement, textDigestOf } from '#contract/receipts/answer-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import type { SeenAnswer } from './answers.protocol.ts';
import { type Opinion, opinionFromGaps, type Tolerance } from './judgement.ts';

/** An auditor's results for a completion. */
export interface Recomputed {
  readonly gaps: readonly number[];
  /** The digest of the prompt's tokens as the auditor makes them. */
  readonly prompt: string | undefined;
  /** Digests of the tokens' text, for the earlier attempts and for the last one. */
  readonly texts: readonly [before: string, own: string] | undefined;
  /** The auditor's count of prompt and completion tokens. */
  readonly tokens: number;
}

/** The task for an auditor. */
export function auditTaskOf(seen: SeenAnswer, { likelihoods, engine }: AnswerStatement): ModelTask {
  const { kvCache, hasNewAttention } = traitsOf(engine);
  const { resume: _resume, priority: _priority, deterministic: _deterministic, ...request } = seen.request;
  return {
    kind: 'audit',
    request,
    tokens: [...seen.tokens],
    outcome: seen.outcome,
    likelihoods,
    textFrom: seen.textFrom,
    ...(kvCache !== 'f16' && { kvCache }),
    ...(hasNewAttention && { hasNewAttention }),
  };
}

/**
 * Compares a completion with an auditor's results: its tokens, then its text and its length. The text is checked separately, because a
 * device sends it beside the tokens and clients read only the text.
 */
export function compareAnswer(seen: SeenAnswer, statement: AnswerStatement, recomputed: Recomputed, tolerance: Tolerance): Opinion {
  const { gaps, prompt, texts } = recomputed;
  const found = opinionFromGaps(gaps, seen.tokens.length + 1, { signed: statement.prompt, computed: prompt }, tolerance, seen.tokensFrom);
  if (!found.right) return found;
  const [before, own] = texts ?? [];
  if (own !== textDigestOf(seen.text, sha256)) return { right: false, why: 'its text does not match its tokens' };
  if (before !== textDigestOf(seen.textBefore, sha256))
    return { ...found, doubt: 'the beginning of its text does not match its tokens, and the device that generated that part was lost' };
  // No strike: the model's context may have been made smaller while the request waited.
  return isCutShort(seen, recomputed) ? { ...found, doubt: 'it was cut off before its limit and the end of its context' } : found;
}

function isCutShort({ outcome, tokens, request, contextSize = 0 }: SeenAnswer, recomputed: Recomputed): boolean {
  return outcome === 'length' && tokens.length < request.sampling.maxTokens && recomputed.tokens < contextSize;
}
