import { mismatchOf, isSignedBy } from '#actors/audit/answer-check.ts';
import { answerBytes } from '#contract/receipts/answer-receipt.ts';

import type { Answered, AuditedModel } from './audited-model.ts';

/** The grid's check of a receipt before it stores it. */
export function isAccepted({ seen, receipt }: Answered, publicKey: string): boolean {
  return mismatchOf(receipt, seen) === null && isSignedBy(receipt, publicKey);
}

/** A completion that begins with these tokens, presented as if the device had generated all of it. */
async function startingWith(model: AuditedModel, { seen }: Answered, tokens: number[]): Promise<Answered> {
  const answer = await model.answer({ ...seen.request, resume: { tokens, textLength: 0 } });
  return { ...answer, seen: { ...answer.seen, tokensFrom: 0 } };
}

/** Replaces one token with a random one. The text and the likelihoods match it, so only the token can reveal the fraud. */
export function altered(model: AuditedModel, answer: Answered, vocabulary: number, random: () => number): Promise<Answered> {
  const { tokens } = answer.seen;
  const place = Math.floor(random() * tokens.length);
  const token = ((tokens[place] ?? 0) + 1 + Math.floor(random() * (vocabulary - 1))) % vocabulary;
  return startingWith(model, answer, tokens.with(place, token));
}

/** Keeps the model's tokens but changes the text. */
export function reworded(answer: Answered): Answered {
  return { ...answer, seen: { ...answer.seen, text: `${answer.seen.text}!` } };
}

/** Returns only the first half, as if the request's token limit had been reached. */
export async function halved(model: AuditedModel, { seen: { request, tokens } }: Answered): Promise<Answered> {
  const half = await model.answer({ ...request, sampling: { ...request.sampling, maxTokens: Math.ceil(tokens.length / 2) } });
  return { ...half, seen: { ...half.seen, request } };
}

/** The hardest fraud to detect: one token is replaced by another of the five likeliest, and the model continues from there. */
export async function steered(model: AuditedModel, answer: Answered, random: () => number): Promise<Answered> {
  const { seen } = answer;
  const place = Math.floor(random() * seen.tokens.length);
  const before = seen.tokens.slice(0, place);
  const { sampling } = seen.request;
  const asked = { ...seen.request, resume: { tokens: before, textLength: 0 } };
  const { likeliest } = await model.answer({ ...asked, sampling: { ...sampling, temperature: 0, maxTokens: place + 1, logprobs: 5 } });
  const others = likeliest.filter((token) => token !== seen.tokens[place]);
  const token = others[Math.floor(random() * others.length)] ?? 0;
  return startingWith(model, answer, [...before, token]);
}

/** Signed by a key that is not the device's, or changed after it was signed. */
export function forged(answer: Answered, otherDevice: Pick<AuditedModel, 'key'>, n: number): Answered {
  const { statement, signature } = answer.receipt;
  if (n % 2 === 0) {
    const other = Buffer.from(otherDevice.key.sign(answerBytes(statement))).toString('hex');
    return { ...answer, receipt: { statement, signature: other } };
  }
  const model = 'bb'.repeat(32);
  return { ...answer, seen: { ...answer.seen, model }, receipt: { statement: { ...statement, model }, signature } };
}

/** Reuses an earlier completion's receipt, or (for odd `n`) presents the receipt for another attempt of the same request. */
export function replayed(answer: Answered, earlier: Answered, n: number): Answered {
  if (n % 2 === 0) return { ...answer, receipt: earlier.receipt };
  return { ...answer, seen: { ...answer.seen, attempt: earlier.seen.attempt.replace(/^./, 'f').replace(/.$/, '0') } };
}
