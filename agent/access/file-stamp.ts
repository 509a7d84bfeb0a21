import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';

import type { OwnerAccess } from './job-access.ts';

/** The folders that the machine's owner lets commands read. */
interface OwnerFolders {
  readonly access?: OwnerAccess | undefined;
  readonly software?: readonly string[] | undefined;
}

/** A request waits for the listing, and the watchdog of its engine allows a minute. */
const TIMEOUT_MS = 30_000;
/** Any write or replacement gives a file another change time or inode. */
const LIST = `for top; do
  test ! -e "$top" || find -H "$top" -type d \\( -readable -o -prune \\) -o -printf '%p %i %s %T@ %C@\\n' || exit
done`;

/**
 * A digest of the files from which a command may load weights on this machine: its inputs, environment and shared folders, the folders of
 * `--software`, and the paths below /usr that it names. It stays the same only while they do. Never rejects.
 */
export async function stampFiles(owner: OwnerFolders, command: AttemptSpec): Promise<string> {
  const { argv, env, bundles = [], environment, access } = command.process ?? {};
  const { hosts = [], mounts = [] } = access ?? {};
  const shared = owner.access?.folders.flatMap(({ name, path }) => (mounts.includes(name) ? path : [])) ?? [];
  const named = JSON.stringify([argv, env]).match(/\/usr\/[^\s"'\\:;,]+/g) ?? [];
  const hash = createHash('sha256').update(JSON.stringify([environment?.archive.sha256, bundles.map(({ body }) => body.sha256)]));
  // A child process reads the folders, because a network file system may hang.
  const tops = [...shared, ...(owner.software ?? []), ...named];
  const child = spawn('/bin/sh', ['-c', LIST, 'sh', ...tops], { env: {}, stdio: ['ignore', 'pipe', 'ignore'], timeout: TIMEOUT_MS });
  child.stdout.on('data', (chunk: Buffer) => hash.update(chunk));
  const isListed = await new Promise<boolean>((resolve) => {
    child.on('error', () => resolve(false));
    child.on('exit', (code) => code === 0 || resolve(false));
    child.on('close', (code) => resolve(code === 0));
  });
  child.stdout.destroy();
  // Downloads and unlisted files may differ in each attempt.
  if (!isListed || hosts.length > 0) hash.update(JSON.stringify([command.job, command.fence]));
  return hash.digest('hex').slice(0, 16);
}
