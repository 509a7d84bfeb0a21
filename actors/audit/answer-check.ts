import { modelIdentityOf } from '#contract/inference/adapted-model.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import { imageDigestsOf, requestDigestOf } from '#contract/receipts/request-digest.ts';
import { answerBytes, type SignedAnswer, textDigestOf, tokensDigestOf } from '#contract/receipts/answer-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';

import type { SeenAnswer } from './answers.protocol.ts';
import { namesItsStages } from './split-audit.ts';

/** The difference between a device's signed statement and what it sent, or null. The signature is checked separately. */
export function mismatchOf({ statement }: SignedAnswer, seen: SeenAnswer): string | null {
  const { sampling } = seen.request;
  const compared: Readonly<Record<string, readonly [signed: string | number, seen: string | number]>> = {
    generation: [statement.generation, seen.attempt],
    device: [statement.device, seen.device],
    model: [modelIdentityOf(statement.model, statement.adapter, sha256), seen.model],
    request: [statement.request, requestDigestOf(seen.request, sha256)],
    'list of images': [statement.images?.join() ?? '', imageDigestsOf(seen.request, sha256).join()],
    // Only a request with images has no prompt tokens to sign, and is not audited.
    'kind of prompt': [Number(statement.prompt === undefined), Number(hasImages(seen.request))],
    seed: [statement.seed, sampling.seed],
    temperature: [statement.temperature, sampling.temperature],
    'number of prompt tokens': [statement.promptTokens, seen.promptTokens],
    tokens: [statement.tokens, tokensDigestOf(seen.tokens, sha256)],
    'number of tokens': [statement.completionTokens, seen.tokens.length],
    text: [statement.text, textDigestOf(seen.text, sha256)],
    'first token': [statement.tokensFrom, seen.tokensFrom],
    'first text': [statement.textFrom, seen.textFrom],
    outcome: [statement.outcome, seen.outcome],
  };
  if (!namesItsStages(statement.stages, seen.routes)) return 'it signed other stages than those of its routes';
  const wrong = Object.entries(compared).find(([, [signed, was]]) => signed !== was);
  return wrong === undefined ? null : `it signed another ${wrong[0]} than it sent`;
}

export function isSignedBy({ statement, signature }: SignedAnswer, publicKey: string): boolean {
  return verify(signature, answerBytes(statement), publicKey);
}
