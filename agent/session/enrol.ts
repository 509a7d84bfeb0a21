import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { enrolBytes, EnrolReply } from '#contract/agent/enrolment.ts';
import { DeviceId, PublicKey } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { tlsProblem } from '#runtime/net/pin.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { viaProxy } from '#runtime/net/proxy.ts';

import { writeDurably } from './durable-file.ts';

/** `more` are the addresses of other coordinators of the same grid, for when the one at `url` does not answer. `pin` pins the certificates of all. */
const Membership = z.strictObject({
  url: z.url(),
  more: z.array(z.url()).max(64).optional(),
  pin: z.string().optional(),
  device: DeviceId,
  gridKey: PublicKey,
  name: z.string(),
});

/** The grid that this machine belongs to, its device id there, and the grid key that it trusts. */
export type Membership = z.infer<typeof Membership>;

const REPLY_LIMIT_MS = 15_000;

const Problem = z.object({ code: z.string(), message: z.string(), fix: z.string().optional() });

export async function readMembership(folder: string): Promise<Membership | null> {
  try {
    return Membership.parse(JSON.parse(await readFile(path.join(folder, 'grid.json'), 'utf8')));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return null;
    throw new GridError('BAD_CONFIGURATION', `${path.join(folder, 'grid.json')} cannot be read`, {
      fix: 'remove the state folder and enrol the machine again',
      cause: error,
    });
  }
}

/** Updates the stored address, because a grid may move and keep its key. */
export async function writeMembership(folder: string, membership: Membership): Promise<void> {
  await writeDurably(path.join(folder, 'grid.json'), JSON.stringify(membership));
}

/** Exchanges a token for this machine's identity. The private key stays on the machine; a signature proves that it has the key. */
export async function enrol(options: {
  url: string;
  more?: readonly string[];
  pin?: string | undefined;
  token: string;
  name: string;
  key: KeyPair;
  folder: string;
}): Promise<Membership> {
  const { url, more = [], pin, token, name, key, folder } = options;
  const proof = Buffer.from(key.sign(enrolBytes({ token, publicKey: key.publicKey, name }))).toString('hex');
  let response: Response;
  try {
    response = await pinnedFetch(new URL('/api/enrol', url), {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ token, publicKey: key.publicKey, name, proof }),
      signal: AbortSignal.timeout(REPLY_LIMIT_MS),
    });
  } catch (error) {
    throw (
      tlsProblem(error, url) ??
      new GridError('UNREACHABLE', `no grid answers at ${url}${viaProxy(url)}`, {
        path: '--url',
        fix: 'check the address and that `corpgrid up` runs there',
        cause: error,
      })
    );
  }
  const body: unknown = await response.json().catch(() => null);
  if (!response.ok) {
    const problem = Problem.safeParse(body);
    const detail = problem.success && problem.data.fix !== undefined ? { path: '--token', fix: problem.data.fix } : { path: '--token' };
    throw new GridError('BAD_TOKEN', problem.success ? problem.data.message : `the grid answered ${response.status}`, detail);
  }
  const reply = EnrolReply.parse(body);
  const membership = {
    url,
    ...(more.length > 0 ? { more: [...more] } : {}),
    ...(pin !== undefined && { pin }),
    device: reply.device,
    gridKey: reply.gridKey,
    name,
  };
  await writeMembership(folder, membership);
  return membership;
}
