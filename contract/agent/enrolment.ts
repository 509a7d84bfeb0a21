import { z } from 'zod';

import { DeviceId, Label, PublicKey, Signature } from '../primitives.ts';

/** Enrolment: a machine exchanges a token for its identity in this grid. */
export const EnrolRequest = z.strictObject({ token: z.string().min(1).max(200), publicKey: PublicKey, name: Label, proof: Signature });
export const EnrolReply = z.strictObject({ device: DeviceId, gridKey: PublicKey });
export type EnrolRequest = z.infer<typeof EnrolRequest>;
export type EnrolReply = z.infer<typeof EnrolReply>;

/** What a machine signs to prove that it holds the key which it enrols. */
export function enrolBytes({ token, publicKey, name }: { token: string; publicKey: string; name: string }): Uint8Array {
  // A JSON array of strings is unambiguous, so different enrolments never have the same bytes.
  return new TextEncoder().encode(`corpgrid.enrol.v1\0${JSON.stringify([token, publicKey, name])}`);
}
