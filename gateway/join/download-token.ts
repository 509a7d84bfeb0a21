import { createHmac } from 'node:crypto';

import { equalSecrets } from '#actors/tenant/key.ts';
import { DOWNLOAD_TOKEN_PREFIX } from '#contract/agent/join-line.ts';
import { GridError } from '#runtime/errors.ts';

/** `cgd_EXPIRES_SIGNATURE` authorises the download of the CLI and nothing else. It is signed like an archive's link, and is not stored. */

/** The web UI asks for a new one every 10 minutes. */
const VALID_MS = 30 * 60_000;

type Secret = string | Uint8Array;

const signed = (secret: Secret, expiresAt: number): string =>
  `${DOWNLOAD_TOKEN_PREFIX}${expiresAt}_${createHmac('sha256', secret).update(`corpgrid.cli.v1\n${expiresAt}`).digest('hex')}`;

export const makeDownloadToken = (secret: Secret, now: number): string => signed(secret, now + VALID_MS);

/** @throws GridError UNAUTHENTICATED */
export function checkDownloadToken(text: string, secret: Secret, now: number): void {
  const expiresAt = Number(text.split('_')[1]);
  if (now < expiresAt && equalSecrets(text, signed(secret, expiresAt))) return;
  throw new GridError('UNAUTHENTICATED', 'this install command has expired or was altered; copy it from the web UI again');
}
