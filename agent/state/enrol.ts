import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { enrolBytes, EnrolReply } from '#contract/agent/enrolment.ts';
import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import { DeviceId, PublicKey } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { tlsProblem } from '#runtime/net/pin.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { viaProxy } from '#runtime/net/proxy.ts';

import { writeDurably } from '#runtime/os/durable-file.ts';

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

/** Tries the coordinators in turn. Repeating is safe, because a key that is already enrolled gets its device again. */
async function sendEnrolment(urls: readonly string[], body: string): Promise<Response> {
  const failures: GridError[] = [];
  for (const url of urls) {
    try {
      const headers = { 'content-type': 'application/json' };
      const signal = AbortSignal.timeout(REPLY_LIMIT_MS);
      const response = await pinnedFetch(new URL('/api/enrol', url), { method: 'POST', headers, body, signal });
      if (!response.headers.has(STANDBY_HEADER)) return response;
      const { message = `the coordinator at ${url} is on standby` } = Problem.safeParse(await response.json()).data ?? {};
      failures.push(new GridError('UNREACHABLE', message, { path: '--url', fix: 'give the addresses of all coordinators, or try again' }));
    } catch (error) {
      failures.push(
        tlsProblem(error, url) ??
          new GridError('UNREACHABLE', `no grid answers at ${url}${viaProxy(url)}`, {
            path: '--url',
            fix: 'check the address and that `corpgrid up` runs there',
            cause: error,
          }),
      );
    }
  }
  throw failures[0];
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
  const response = await sendEnrolment([url, ...more], JSON.stringify({ token, publicKey: key.publicKey, name, proof }));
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
