import { existsSync } from 'node:fs';
import path from 'node:path';

import { rotateBytes } from '#contract/receipts/former-keys.ts';
import { GridError } from '#runtime/errors.ts';
import { loadOrCreateKey, type KeyPair } from '#runtime/identity/keys.ts';
import { tlsProblem } from '#runtime/net/pin.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import type { Log } from '#runtime/observe/log.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

import type { Membership } from '#agent/state/enrol.ts';

const REPLY_LIMIT_MS = 15_000;
const NEXT_KEY_NAME = 'device-next';
const RETRY_FIX = 'start the agent again when the grid is reachable: the new key is kept';

export interface Rotation {
  /** Where the keys are. */
  readonly folder: string;
  readonly key: KeyPair;
  readonly membership: Membership;
  /** Votes that the old key has signed and the grid has not settled. */
  readonly unsettled: number;
  /** Whether to start a rotation. An interrupted one is always completed. */
  readonly wanted: boolean;
  readonly log: Log;
}

/**
 * Replaces this machine's key, and returns the key to use from now on.
 *
 * The new key is written to disk before the grid is told, and replaces the old one once the grid has accepted it. A crash in between leaves
 * both files; the next start repeats the request, which is idempotent.
 *
 * @throws GridError UNREACHABLE if no coordinator responds, CONFLICT if the grid refuses the new key
 */
export async function rotateKey({ folder, key, membership, unsettled, wanted, log }: Rotation): Promise<KeyPair> {
  const file = path.join(folder, `${NEXT_KEY_NAME}.key`);
  if (!wanted && !existsSync(file)) return key;
  if (unsettled > 0 && !existsSync(file)) {
    log.warn(
      { unsettled },
      'the key cannot be replaced until the grid has processed the votes that it signed; then start with --new-key again',
    );
    return key;
  }
  const next = loadOrCreateKey(folder, NEXT_KEY_NAME);
  const { device } = membership;
  const statement = { device, from: key.publicKey, to: next.publicKey };
  const bytes = rotateBytes(statement);
  const sign = (by: KeyPair): string => Buffer.from(by.sign(bytes)).toString('hex');
  // `leave` is the signature of the old key, and `enter` that of the new one.
  await requestRotationFromAny([membership.url, ...(membership.more ?? [])], { ...statement, leave: sign(key), enter: sign(next) });
  renameSync(file, path.join(folder, 'device.key'));
  log.info({ device }, 'this machine has a new key');
  return next;
}

/** Tries the grid's coordinators in turn until one responds. */
async function requestRotationFromAny([url = '', ...others]: readonly string[], request: object): Promise<void> {
  try {
    await requestRotation(url, request);
  } catch (error) {
    if (others.length === 0 || !(error instanceof GridError) || error.code !== 'UNREACHABLE') throw error;
    await requestRotationFromAny(others, request);
  }
}

async function requestRotation(url: string, request: object): Promise<void> {
  const response = await pinnedFetch(new URL('/api/rotate', url), {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(request),
    signal: AbortSignal.timeout(REPLY_LIMIT_MS),
  }).catch((cause: unknown) => {
    throw (
      tlsProblem(cause, url) ??
      new GridError('UNREACHABLE', `no grid answers at ${url}`, {
        fix: RETRY_FIX,
        cause,
      })
    );
  });
  const answer = await response.text();
  if (response.ok) return;
  // These are no refusals, and the grid may already have accepted the new key.
  if (response.status >= 500 || [408, 429].includes(response.status))
    throw new GridError('UNREACHABLE', `the grid at ${url} responded with status ${response.status}`, { fix: RETRY_FIX });
  throw new GridError('CONFLICT', `the grid rejected the new key: ${answer}`, {
    fix: 'remove device-next.key from the state folder to stay with the old one',
  });
}
