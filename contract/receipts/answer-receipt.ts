import { z } from 'zod';

import { canonicalJson } from '#runtime/identity/canonical.ts';

import { toHex } from '../hex.ts';
import { AdapterPart } from '../inference/adapted-model.ts';
import { MAX_IMAGES } from '../inference/chat-image.ts';
import { StagePart } from '../inference/split-plan.ts';
import { Count, DeviceId, Label, PublicKey, Sha256, Signature } from '../primitives.ts';
import type { Sha256Function } from './merkle.ts';

/**
 * The signed statement about a completion, and its receipt.
 *
 *   statement   a device signs that this model produced these tokens and this text for this request
 *   receipt     the statement and its signature; the grid signs that the key was this device's, and what an audit found
 *
 * A statement has only hashes, so a receipt reveals nothing of the text. Signatures do not prove that the tokens are the model's own;
 * auditors check that (agent/inference/llama-cpp/audit/audit-run.ts). This file is pure and browser-safe.
 */

const encoder = new TextEncoder();

/** The number of next-token likelihoods in a statement. */
export const MAX_LIKELIHOODS = 20;

/** Far more than the replacements that one completion can see. */
const MAX_SIGNED_STAGES = 1_024;

export const AnswerStatement = z.strictObject({
  /** The unique id of this run, which prevents reuse of the statement. */
  generation: z.uuid(),
  device: DeviceId,
  /** The hash of the model file. */
  model: Sha256,
  /** The adapter, if any. */
  adapter: AdapterPart.optional(),
  /** For a request with images: the hash of each image file in order, and of the projector file if the agent loaded one. */
  images: z.array(Sha256).min(1).max(MAX_IMAGES).optional(),
  projector: Sha256.optional(),
  /** For a split model: every stage that took part, including those that were replaced meanwhile. `device` is the head. */
  stages: z.array(StagePart).min(2).max(MAX_SIGNED_STAGES).optional(),
  /** The engine: library, release and kind of processor. */
  engine: z.string().min(1).max(200),
  /** The hash of the model's chat template. An upstream does not reveal it. */
  template: Sha256.optional(),
  /** The result of `requestDigestOf`. */
  request: Sha256,
  seed: Count.max(0xffff_ffff),
  temperature: z.number().min(0).max(2),
  /** The hash of the prompt's tokens (`tokensDigestOf`). Absent with images, which have no tokens. */
  prompt: Sha256.optional(),
  promptTokens: Count,
  /** The hash of all tokens of the completion. With images the engine reports none, and the list is empty. */
  tokens: Sha256,
  completionTokens: Count,
  /** The hash of the text in UTF-8, after its first `textFrom` UTF-16 units. */
  text: Sha256,
  /** For a completion that started on another device: how many tokens and units of text already existed. */
  tokensFrom: Count,
  textFrom: Count,
  outcome: z.enum(['stop', 'length']),
  /**
   * The natural logarithms of the probabilities of the most likely tokens after the last one, in descending order and without their ids.
   * Another quantization gives other values even if it chose the same tokens. Some engines leave them out.
   */
  likelihoods: z.array(z.number().max(0)).max(MAX_LIKELIHOODS).optional(),
});
export type AnswerStatement = z.infer<typeof AnswerStatement>;

/** A statement and who signed it, as it comes from an agent. */
export const SignedAnswer = z.strictObject({ statement: AnswerStatement, signature: Signature });
export type SignedAnswer = z.infer<typeof SignedAnswer>;

/** The result of recomputing the completion on other devices. */
export const AuditFinding = z.strictObject({
  verdict: z.enum(['right', 'wrong', 'disputed', 'impossible']),
  /** One sentence for users. */
  why: z.string().max(2000),
  /** The devices that recomputed it. */
  auditors: z.array(DeviceId).max(8),
  /** Milliseconds since 1970. */
  at: Count,
});
export type AuditFinding = z.infer<typeof AuditFinding>;

/** What the grid adds to the device's statement. */
export const AnswerManifest = z.strictObject({
  version: z.literal(1),
  /** The id by which the client knows the completion. */
  answer: z.uuid(),
  modelName: z.string().max(120),
  tenant: Label,
  /** Key of the device when it signed. */
  publicKey: PublicKey,
  /** When the completion ended, in milliseconds since 1970. */
  at: Count,
  audit: AuditFinding.nullable(),
  gridKey: PublicKey,
});
export type AnswerManifest = z.infer<typeof AnswerManifest>;

export const AnswerReceipt = z.strictObject({
  kind: z.literal('answer'),
  ...SignedAnswer.shape,
  manifest: AnswerManifest,
  manifestSignature: Signature,
});
export type AnswerReceipt = z.infer<typeof AnswerReceipt>;

/** The bytes that a device's signature covers. */
export function answerBytes(statement: AnswerStatement): Uint8Array {
  return encoder.encode(`corpgrid.answer.v1\0${canonicalJson(statement)}`);
}

/** The bytes that the grid's signature covers: its manifest, and what the device signed. */
export function answerManifestBytes(manifest: AnswerManifest, { statement, signature }: SignedAnswer): Uint8Array {
  return encoder.encode(`corpgrid.answer-manifest.v1\0${canonicalJson({ manifest, statement, signature })}`);
}

/** SHA-256 (hex) of tokens, four bytes each, little-endian. */
export function tokensDigestOf(tokens: readonly number[], sha256: Sha256Function): string {
  const bytes = new DataView(new ArrayBuffer(tokens.length * 4));
  for (const [i, token] of tokens.entries()) bytes.setUint32(i * 4, token, true);
  return toHex(sha256(new Uint8Array(bytes.buffer)));
}

/** SHA-256 (hex) of text in UTF-8. */
export function textDigestOf(text: string, sha256: Sha256Function): string {
  return toHex(sha256(encoder.encode(text)));
}
