import { enrolBytes, type EnrolReply } from '#contract/agent/enrolment.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

export interface Enrolment {
  readonly url: string;
  readonly token: string;
  readonly name: string;
  readonly key: KeyPair;
}

/** Enrols a simulated device as an agent does, but stores nothing on disk. */
export async function enrolDevice({ url, token, name, key }: Enrolment): Promise<EnrolReply> {
  const { publicKey } = key;
  const proof = Buffer.from(key.sign(enrolBytes({ token, publicKey, name }))).toString('hex');
  const response = await fetch(new URL('/api/enrol', url), {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ token, publicKey, name, proof }),
  });
  if (!response.ok) throw new Error(`enrolment refused: ${await response.text()}`);
  return (await response.json()) as EnrolReply;
}
