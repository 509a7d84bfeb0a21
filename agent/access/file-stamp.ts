import { spawn } from 'node:child_process';
import { createHash, type Hash } from 'node:crypto';
import { once } from 'node:events';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';

import type { OwnerAccess } from './job-access.ts';

/** The folders that the machine's owner lets commands read. */
interface OwnerFolders {
  readonly access?: OwnerAccess | undefined;
  readonly software?: readonly string[] | undefined;
}

/** A request waits for the listing, and the watchdog of its engine allows a minute. */
const TIMEOUT_MS = 30_000;
/** Any write or replacement gives a file another change time or inode. A job has chosen the paths after `--`, which must stay in /usr. */
const LIST = `for top; do
  test "$top" != -- || { named=1; continue; }
  test -z "$named" || case $(realpath -- "$top") in /usr/*) ;; *) continue ;; esac
  test ! -e "$top" || find -H "$top" -type d \\( -readable -o -prune \\) -o -printf '%p %i %s %T@ %C@\\n' || exit
done`;
const SYSTEM_PATH = /(?<![\w/.])\/usr\/[^\s"'`\\:;,()|&<>]+/g;

/**
 * A digest of the files from which a command may load weights on this machine: its inputs, environment and shared folders, the folders of
 * `--software`, and the paths below /usr that it names. It stays the same only while they do. Undefined if the command may
 * download others, or if they cannot be listed. Never rejects.
 */
export async function stampFiles(owner: OwnerFolders, command: AttemptSpec): Promise<string | undefined> {
  const { argv = [], env = {}, bundles = [], environment, access } = command.process ?? {};
  const { hosts = [], mounts = [] } = access ?? {};
  if (hosts.length > 0) return undefined;
  const shared = owner.access?.folders.flatMap(({ name, path }) => (mounts.includes(name) ? path : [])) ?? [];
  const named = [...argv, ...Object.values(env)].join(' ').match(SYSTEM_PATH) ?? [];
  const hash = createHash('sha256').update(JSON.stringify([environment?.archive.sha256, bundles.map(({ body }) => body.sha256)]));
  const isListed = await list([...shared, ...(owner.software ?? []), '--', ...named], hash).catch(() => false);
  return isListed ? hash.digest('hex').slice(0, 16) : undefined;
}

/** A child process reads the folders, because a network file system may hang. Returns whether it has listed all of them. */
async function list(tops: readonly string[], hash: Hash): Promise<boolean> {
  const child = spawn('/bin/sh', ['-c', LIST, 'sh', ...tops], { env: {}, stdio: ['ignore', 'pipe', 'ignore'], detached: true });
  await once(child, 'spawn');
  child.stdout.on('data', (chunk: Buffer) => hash.update(chunk));
  try {
    await once(child, 'close', { signal: AbortSignal.timeout(TIMEOUT_MS) });
  } finally {
    if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid, 'SIGKILL');
  }
  return child.exitCode === 0;
}
