import { spawn } from 'node:child_process';
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { FileStamp } from '#contract/inference/generation-end.ts';

import type { OwnerAccess } from './job-access.ts';

/** The folders that the machine's owner lets commands read. */
interface OwnerFolders {
  readonly access?: OwnerAccess | undefined;
  readonly software?: readonly string[] | undefined;
  readonly stateFolder: string;
}

export interface WeightsQuery {
  readonly mounts: readonly { readonly inside: string; readonly host: string }[];
  readonly software: readonly string[];
  /** The paths in the command, and those that the server shows. Both are those of the sandbox. */
  readonly named: readonly string[];
  readonly shown: readonly string[];
  /** Where the server's program may be. Empty unless the command starts it itself. */
  readonly programs: readonly string[];
  /** The folder of the known hashes. */
  readonly cache: string;
}

export interface HashedWeights {
  readonly digest: string;
  /** When one of the files last changed, in ms since 1970. */
  readonly changedAt: number;
  /** A path that the server shows is among the files. */
  readonly hasShown: boolean;
  /** There are `programs`, and none is a shell script. */
  readonly isDirect: boolean;
}

/** Identifies a server's files, given the paths that it shows. Never rejects. */
export type IdentifyFiles = (shown: readonly string[]) => Promise<FileStamp>;

const HASHER = fileURLToPath(new URL('./hash-weights.main.ts', import.meta.url));
/** For a listing, and for one step of the hashing. */
const TIMEOUT_MS = 30_000;
const RETRY_MS = 300_000;
/** Some file systems round their times. */
const ROUNDING_MS = 2_000;
/** A job has chosen the paths after `--`, which must stay in /usr. Any write or replacement gives a file another change time or inode. */
const LISTING = `for top; do
  test "$top" != -- || { named=1; continue; }
  test -z "$named" || case $(realpath -- "$top") in /usr/*) ;; *) continue ;; esac
  test ! -e "$top" || find -H "$top" -type d \\( -readable -o -prune \\) -o -printf '%p %i %s %T@ %C@\\n' || exit
done`;
const ABSOLUTE_PATH = /(?<![\w/.])\/[^\s"'`\\:;,()|&<>]+/g;
/** A command that starts a known server itself, without an expansion or a second command. The group is the program. */
const STARTS_SERVER =
  /^(?:\S*sh -c )?(?:exec )?((?:\/(?!work\/)\S*\/)?(?:llama-server|vllm|sglang|python[\d.]*(?= -m (?:vllm|sglang)))) [^$`;&|<*?]*$/;
/** They name folders of programs. */
const SEARCH_PATH = /(?<!\w)(PATH|LD_LIBRARY_PATH|PYTHONPATH|CUDA_HOME)=\S*/g;

/** A path with a space is found only at the end of a word. */
const pathsIn = (words: readonly string[]): string[] =>
  words.flatMap((word) => [...(word.match(ABSOLUTE_PATH) ?? []), ...(/(?<=^|=)\/.*/.exec(word) ?? [])]);

function mountsOf({ access }: OwnerFolders, { process }: AttemptSpec): WeightsQuery['mounts'] {
  const mounted = access?.folders.filter(({ name }) => process?.access?.mounts?.includes(name)) ?? [];
  return mounted.map(({ name, path: host }) => ({ inside: `/data/${name}`, host }));
}

/** Call it when the server starts. Nothing is hashed before the first use of the result. @param startedAt by the wall clock */
export function watchFiles(owner: OwnerFolders, command: AttemptSpec, startedAt: number): IdentifyFiles {
  const atStart = stampFiles(owner, command);
  const known = new Map<string, Promise<FileStamp>>();
  const retryAt = new Map<string, number>();
  const unknown = randomUUID();
  async function identify(shown: readonly string[]): Promise<FileStamp> {
    const first = await atStart;
    const hashed = await hashWeights(owner, command, shown).catch(() => undefined);
    // A network file system may answer again later.
    if (hashed === undefined) retryAt.set(shown.join('\n'), performance.now() + RETRY_MS);
    // The files may have been replaced before the server read them, or after.
    const second = await stampFiles(owner, command);
    const isAsLoaded = hashed !== undefined && ((first !== undefined && first === second) || hashed.changedAt < startedAt - ROUNDING_MS);
    const mayDownload = (command.process?.access?.hosts?.length ?? 0) > 0;
    // All machines get the same inputs. A start script may take weights or options from any folder of the machine.
    const hasFolders = mountsOf(owner, command).length + (owner.software?.length ?? 0) > 0;
    const isCovered = !hasFolders || hashed?.isDirect === true;
    const isWhole = isAsLoaded && isCovered && (hashed.hasShown || (shown.length > 0 && !mayDownload));
    const source = mayDownload ? undefined : first && second && first + second;
    return { source, contents: isAsLoaded ? hashed.digest : unknown, ...(!isWhole && { isPartial: true }) };
  }
  return (shown) => {
    const key = shown.join('\n');
    if (performance.now() > (retryAt.get(key) ?? Infinity)) for (const map of [known, retryAt]) map.delete(key);
    const stamp = known.get(key) ?? identify(shown);
    known.set(key, stamp);
    return stamp;
  };
}

/**
 * Identifies the files from which a command may load weights on this machine: its inputs, environment and shared folders, the folders of
 * `--software`, and the paths below /usr that it names. Undefined if they cannot be listed.
 */
async function stampFiles(owner: OwnerFolders, command: AttemptSpec): Promise<string | undefined> {
  const { argv = [], env = {}, bundles = [], environment } = command.process ?? {};
  const named = pathsIn([...argv, ...Object.values(env)]).filter((name) => name.startsWith('/usr/'));
  const tops = [...mountsOf(owner, command).map(({ host }) => host), ...(owner.software ?? []), '--', ...named];
  const files = await outputDigest(LISTING, tops, AbortSignal.timeout(TIMEOUT_MS)).catch(() => undefined);
  const all = JSON.stringify([environment?.archive.sha256, bundles.map(({ body }) => body.sha256), files]);
  return files && createHash('sha256').update(all).digest('hex').slice(0, 16);
}

/** Rejects if a file cannot be read. */
async function hashWeights(owner: OwnerFolders, command: AttemptSpec, shown: readonly string[]): Promise<HashedWeights> {
  const { argv = [], env = {} } = command.process ?? {};
  const [, program] = (env['PATH'] === undefined && STARTS_SERVER.exec(argv.join(' '))) || [];
  const folders = ['/usr', ...(owner.software ?? [])].flatMap((top) => [top, `${top}/bin`]);
  const query: WeightsQuery = {
    mounts: mountsOf(owner, command),
    software: owner.software ?? [],
    named: pathsIn([...argv, ...Object.entries(env).map((pair) => pair.join('='))].map((word) => word.replaceAll(SEARCH_PATH, ''))),
    shown,
    programs: program === undefined ? [] : folders.map((folder) => path.resolve(folder, program)),
    cache: path.join(owner.stateFolder, 'file-hashes'),
  };
  const child = spawn(process.execPath, [HASHER], { env: {}, stdio: ['pipe', 'pipe', 'ignore'] });
  const silence = new AbortController();
  const timer = setTimeout(() => silence.abort(), TIMEOUT_MS);
  let output = '';
  child.stdin.on('error', () => {}).end(JSON.stringify(query));
  child.stdout.on('data', (chunk: Buffer) => {
    output = (output + chunk.toString()).trimStart();
    timer.refresh();
  });
  try {
    await once(child, 'close', { signal: silence.signal });
  } finally {
    clearTimeout(timer);
    child.kill('SIGKILL');
  }
  return JSON.parse(output) as HashedWeights;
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
