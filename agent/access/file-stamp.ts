import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { FileStamp } from '#contract/inference/generation-end.ts';

import type { OwnerAccess } from './job-access.ts';

/** The folders that the machine's owner lets commands read. */
interface OwnerFolders {
  readonly access?: OwnerAccess | undefined;
  readonly software?: readonly string[] | undefined;
}

/** A request waits for the listing, and the watchdog of its engine allows a minute. */
const TIMEOUT_MS = 30_000;
/** Any write or replacement gives a file another change time or inode. */
const CHANGES = '%p %i %s %T@ %C@';
/** Each client of sshfs numbers the inodes itself. */
const SHARED_CHANGES = '%p %s %T@ %C@';
/** A job has chosen the paths after `--`, which must stay in /usr. */
const listing = (format: string): string => `for top; do
  test "$top" != -- || { named=1; continue; }
  test -z "$named" || case $(realpath -- "$top") in /usr/*) ;; *) continue ;; esac
  test ! -e "$top" || find -H "$top" -type d \\( -readable -o -prune \\) -o -printf '${format}\\n' || exit
done`;
const IS_LOCAL = 'df --local -- "$1"';
const LOCATE_REMOTE = 'echo "$@" && df --output=source -- "$@"';
/** The containers of one host have the same boot id. */
const LOCATE_LOCAL = `cat /proc/sys/kernel/random/boot_id && for top; do stat -Lc '%n %d %i' -- "$top" || exit; done`;
const SYSTEM_PATH = /(?<![\w/.])\/usr\/[^\s"'`\\:;,()|&<>]+/g;

/**
 * Identifies the files from which a command may load weights on this machine: its inputs, environment and shared folders, the folders of
 * `--software`, and the paths below /usr that it names. Undefined if the command may download others, or if they cannot be
 * listed. Never rejects.
 */
export async function stampFiles(owner: OwnerFolders, command: AttemptSpec): Promise<FileStamp | undefined> {
  const { argv = [], env = {}, bundles = [], environment, access } = command.process ?? {};
  const { hosts = [], mounts = [] } = access ?? {};
  if (hosts.length > 0) return undefined;
  const shared = owner.access?.folders.flatMap(({ name, path }) => (mounts.includes(name) ? path : [])) ?? [];
  const named = [...argv, ...Object.values(env)].join(' ').match(SYSTEM_PATH) ?? [];
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const digestOf = (script: string, tops: readonly string[]) => outputDigest(script, tops, signal).catch(() => undefined);
  const [files, ...local] = await Promise.all([
    digestOf(listing(CHANGES), [...shared, ...(owner.software ?? []), '--', ...named]),
    ...shared.map((top) => digestOf(IS_LOCAL, [top])),
  ]);
  if (files === undefined) return undefined;
  // A local folder beside a network folder would keep two machines from comparing that.
  const remote = shared.filter((_, at) => local[at] === undefined);
  const [locate, tops] = remote.length > 0 ? [LOCATE_REMOTE, remote] : [LOCATE_LOCAL, shared];
  const [storage, mounted] = await Promise.all([digestOf(locate, tops), digestOf(listing(SHARED_CHANGES), tops)]);
  if (mounted === undefined) return undefined;
  const all = JSON.stringify([environment?.archive.sha256, bundles.map(({ body }) => body.sha256), files]);
  return { source: createHash('sha256').update(all).digest('hex').slice(0, 16), storage, mounted };
}

/** A child process reads the folders, because a network file system may hang. Undefined if the script fails. */
async function outputDigest(script: string, tops: readonly string[], signal: AbortSignal): Promise<string | undefined> {
  const hash = createHash('sha256');
  const child = spawn('/bin/sh', ['-c', script, 'sh', ...tops], { env: {}, stdio: ['ignore', 'pipe', 'ignore'], detached: true });
  await once(child, 'spawn');
  child.stdout.on('data', (chunk: Buffer) => hash.update(chunk));
  try {
    await once(child, 'close', { signal });
  } finally {
    if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid, 'SIGKILL');
  }
  return child.exitCode === 0 ? hash.digest('hex').slice(0, 16) : undefined;
}
