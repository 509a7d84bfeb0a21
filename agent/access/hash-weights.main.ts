import { createHash } from 'node:crypto';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { json } from 'node:stream/consumers';

import type { HashedWeights, WeightsQuery } from './file-stamp.ts';

/**
 * Hashes the files from which a model server has loaded its weights. It is a process of its own, because a network file system may hang.
 * It reads a `WeightsQuery`, writes a space for each step, and then `HashedWeights`.
 */

/** A smaller file is read each time. */
const CACHED_BYTES = 1024 * 1024;
/** The rest of /usr/local is hidden from sandboxes. */
const SYSTEM_FILE = /^\/usr\/(?!local\/(?!(share|lib|lib64|libexec)\/))/;
/** Hidden files have the times of downloads. */
const BOOKKEEPING = /^(\..*|__pycache__|lost\+found)$/;
const FIRST_PART = /00001(-of-(\d{5})\.gguf)$/;
const ABSENT = new Set(['ENOENT', 'ENOTDIR', 'ELOOP', 'ENAMETOOLONG', 'EACCES', 'ERR_INVALID_ARG_VALUE']);

interface Found {
  /** As the server sees it. */
  readonly name: string;
  readonly real: string;
  readonly isBinary: boolean;
}

const { mounts, software, named, shown, programs, cache } = (await json(process.stdin)) as WeightsQuery;
const buffer = Buffer.alloc(4 * 1024 * 1024);
const isWithin = (top: string, file: string): boolean => `${file}/`.startsWith(`${top}/`);
const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');
/** Fails once the agent has ended. */
const step = (): number => fs.writeSync(1, ' ');

function ifPresent<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (ABSENT.has((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}

const roots = [...mounts.map(({ host }) => host), ...software].flatMap((top) => ifPresent(() => fs.realpathSync(top)) ?? []);
const mountOf = (name: string) => mounts.find(({ inside }) => isWithin(inside, name));

function hostPath(name: string): string {
  const { inside = '', host = '' } = mountOf(name) ?? {};
  return host + name.slice(inside.length);
}

function withFile<T>(file: string, use: (descriptor: number) => T): T {
  const descriptor = fs.openSync(file, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW | fs.constants.O_NONBLOCK);
  try {
    // A writer of a shared folder may have put a link on the way since the path was checked.
    const opened = process.platform === 'linux' ? fs.readlinkSync(`/proc/self/fd/${descriptor}`) : fs.realpathSync(file);
    if (opened !== file || !fs.fstatSync(descriptor).isFile()) throw new Error(`${file} was replaced`);
    return use(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}

const isVisible = (real: string): boolean => roots.some((top) => isWithin(top, real)) || SYSTEM_FILE.test(real);
const startOf = (real: string): string | undefined =>
  ifPresent(() => withFile(real, (file) => buffer.toString('latin1', 0, fs.readSync(file, buffer, 0, 512, 0))));

function isShellScript(name: string): boolean {
  const real = ifPresent(() => fs.realpathSync(hostPath(name)));
  return real !== undefined && isVisible(real) && fs.statSync(real).isFile() && /^#!(?!.*python)/.test(startOf(real) ?? '');
}

/** Without programs, because machines with equal weights may run other builds. A job has chosen `name`, so it must lead to a visible file. */
function filesAt(name: string, above: readonly string[] = []): Found[] {
  step();
  const real = ifPresent(() => fs.realpathSync(hostPath(name)));
  if (real === undefined || above.includes(real)) return [];
  if (!isVisible(real)) return [];
  const stats = fs.statSync(real);
  if (stats.isDirectory()) {
    const entries = ifPresent(() => fs.readdirSync(real)) ?? [];
    return entries.flatMap((entry) => (BOOKKEEPING.test(entry) ? [] : filesAt(`${name}/${entry}`, [...above, real])));
  }
  const start = stats.isFile() && startOf(real);
  if (typeof start !== 'string' || start.startsWith('\x7FELF') || (start.startsWith('#!') && mountOf(name) === undefined)) return [];
  return [{ name, real, isBinary: start.includes('\0') }];
}

/** A command names only the first part of a split GGUF file. */
function withParts(name: string): string[] {
  const [, suffix = '', count = 1] = FIRST_PART.exec(name) ?? [];
  return Array.from({ length: Number(count) }, (_, n) => name.replace(FIRST_PART, String(n + 1).padStart(5, '0') + suffix));
}

/** A server may show a relative path, or a repository in Hugging Face's cache. */
function placesOf(given: string): string[] {
  if (path.isAbsolute(given)) return [path.resolve(given)];
  const repository = `models--${given.replace('/', '--')}`;
  const below = [given, ...['', 'hub/'].flatMap((hub) => [`${hub}${repository}/refs`, `${hub}${repository}/snapshots`])];
  return [...named, ...mounts.map(({ inside }) => inside)].flatMap((top) => below.map((name) => path.resolve(top, name)));
}

const all = (names: readonly string[]): Found[] => [...new Set(names)].flatMap(withParts).flatMap((name) => filesAt(name));

function weightFiles(loaded: readonly Found[]): Found[] {
  // A folder around the loaded model also has other models.
  const others = all(named.map((name) => path.resolve(name)).filter((top) => !loaded.some(({ name }) => isWithin(top, name))));
  // A script may load any file of a folder in which the command names no weights.
  const isOpen = (top: string): boolean => loaded.length === 0 && !others.some(({ name, isBinary }) => isBinary && isWithin(top, name));
  return [...loaded, ...others, ...all(mounts.map(({ inside }) => inside).filter(isOpen))];
}

function hashOf(file: string): string {
  function entryNow(): string | undefined {
    const { ino, size, mtimeNs, ctimeNs } = fs.statSync(file, { bigint: true });
    return size < CACHED_BYTES ? undefined : path.join(cache, sha256([file, ino, size, mtimeNs, ctimeNs].join(' ')));
  }
  const entry = entryNow();
  const known = entry && ifPresent(() => fs.readFileSync(entry, 'utf8'));
  if (known?.length === 64) return known;
  const hash = createHash('sha256');
  withFile(file, (descriptor) => {
    for (let length; (length = fs.readSync(descriptor, buffer)) > 0; step()) hash.update(buffer.subarray(0, length));
  });
  const hex = hash.digest('hex');
  try {
    fs.mkdirSync(cache, { recursive: true });
    if (entry !== undefined && entry === entryNow()) fs.writeFileSync(entry, hex);
  } catch {
    // A full disk costs only time.
  }
  return hex;
}

/** When the path last got other contents: by a write, a new link, or a renamed folder. Unlike a new entry, renaming also changes the parent. */
function changeTimeOf(file: string): number {
  const stats = fs.lstatSync(file);
  const own = stats.isDirectory() ? Math.min(stats.ctimeMs, fs.statSync(path.dirname(file)).ctimeMs) : stats.ctimeMs;
  return file === path.dirname(file) ? own : Math.max(own, changeTimeOf(path.dirname(file)));
}

os.setPriority(Math.max(10, os.getPriority()));
const shownFiles = all(shown.flatMap(placesOf));
const files = [...new Map(weightFiles(shownFiles).map((file) => [file.name, file])).values()];
const lines = files.map(({ name, real }) => `${path.basename(name)} ${hashOf(real)}`);
const changedAt = files.reduce((last, { name, real }) => Math.max(last, changeTimeOf(hostPath(name)), changeTimeOf(real)), 0);
const digest = sha256(lines.sort().join('\n')).slice(0, 16);
const isDirect = programs.length > 0 && !programs.some(isShellScript);
fs.writeSync(1, JSON.stringify({ digest, changedAt, isDirect, hasShown: shownFiles.length > 0 } satisfies HashedWeights));
