import { z } from 'zod';

import { MAX_NOTE, type GenerationRequest } from '#contract/inference/generation.ts';
import { parseJson } from '#contract/json-value.ts';
import { Sha256, Signature } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { canonicalBytes } from '#runtime/identity/canonical.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';

/**
 * The note that a coordinator leaves with an agent so that its successor can continue the completion: its tenant and key, the output
 * produced before this agent had it, and how it is presented. It comes back from an untrusted machine, so it is signed with the grid key
 * and bound to the attempt and the request.
 */
const Likelihood = {
  token: z.number(),
  logprob: z.number(),
  bytes: z.array(z.number()).transform((bytes): Uint8Array => Uint8Array.from(bytes)),
};

const Names = z.array(z.string()).readonly().optional();
const Limits = z.strictObject({ trustedOnly: z.literal(true).optional(), sites: Names, pools: Names, devices: Names });

const NoteBody = z.strictObject({
  /** The id under which usage is recorded: that of the first attempt. */
  generation: z.uuid(),
  attempt: z.uuid(),
  model: z.string(),
  /** The SHA-256 of the model file that started the completion; the name may refer to another file by now. */
  file: Sha256,
  /** The coordinator that continues it while that coordinator is alive. */
  coordinator: z.string().optional(),
  tenant: z.string(),
  pools: Names,
  deviceLimits: Limits.extend({ baseLimits: Limits.extend({ model: z.string() }).array().readonly().optional() }).optional(),
  apiKey: z.string(),
  moves: z.number().int().nonnegative(),
  /** The output of earlier attempts, in the pieces that the client received. */
  pieces: z.array(
    z.strictObject({
      tokens: z.array(z.number()),
      text: z.string(),
      logprobs: z.array(z.strictObject({ ...Likelihood, top: z.array(z.strictObject(Likelihood)) })).optional(),
    }),
  ),
  /** The hash of the request, without the output so far. */
  request: Sha256,
  /** Defined by the endpoint: how the completion is presented. */
  shown: z.string(),
});
export type GenerationNote = z.infer<typeof NoteBody>;

const Note = z.strictObject({ body: z.string(), signature: Signature });

function bytesOf(body: string): Uint8Array {
  // The prefix separates this signature from everything else that the grid signs.
  return new TextEncoder().encode(`corpgrid generation note 1\n${body}`);
}

/** Null if the request has text that would not survive the link unchanged. */
function hashOf({ resume: _resume, ...request }: GenerationRequest): string | null {
  return ifPossible(() => sha256Hex(canonicalBytes(JSON.parse(JSON.stringify(request))))) ?? null;
}

/**
 * Undefined if the note is too long, or has text that would not survive the link unchanged. Such a completion ends with its coordinator.
 */
export function sealNote(key: KeyPair, note: Omit<GenerationNote, 'request'>, request: GenerationRequest): string | undefined {
  const hash = hashOf(request);
  if (hash === null) return undefined;
  const body = JSON.stringify({ ...note, request: hash }, (_key, value: unknown) => (value instanceof Uint8Array ? [...value] : value));
  const text = JSON.stringify({ body, signature: Buffer.from(key.sign(bytesOf(body))).toString('hex') });
  return text.length > MAX_NOTE ? undefined : text;
}

export interface ReturnedNote {
  readonly generation: string;
  readonly model: string;
  readonly request: GenerationRequest;
  readonly note: string;
}

/** Null unless this grid signed the note for this attempt and this request. */
export function openNote(publicKey: string, { generation, model, request, note }: ReturnedNote): GenerationNote | null {
  const sealed = Note.safeParse(parseJson(note));
  if (!sealed.success || !verify(sealed.data.signature, bytesOf(sealed.data.body), publicKey)) return null;
  const body = NoteBody.safeParse(parseJson(sealed.data.body));
  if (!body.success) return null;
  const fits = body.data.attempt === generation && body.data.model === model && body.data.request === hashOf(request);
  return fits ? body.data : null;
}
