import { isUtf8 } from 'node:buffer';

import { z } from 'zod';

import { Entry, type FileEntry } from '../files/file-entry.ts';
import { comparePaths, pathProblem } from '../files/relative-path.ts';
import { canonicalJson } from '../identity/canonical.ts';
import { sha256Hex } from '../identity/digest.ts';

/**
 * The manifest of an environment (docs/reference/file-formats.md): lines of canonical JSON, first the description and then the entries in
 * the order of their paths. Its SHA-256 is the environment's id, so the encoding must never change.
 */

export const MAX_ENTRIES = 500_000;
/** The maximum size of all files together, where equal files count each time. */
export const MAX_TREE_BYTES = 1024 ** 4;
export const MAX_MANIFEST_BYTES = 128 * 1024 ** 2;
export const MAX_LINE_BYTES = 256 * 1024;
/** In the layout `root` (a whole root file system), the sandbox needs one mount for each top-level entry. */
const MAX_TOP_LEVEL_ENTRIES = 256;
const MAX_TARGET_BYTES = 4095;
const EMPTY_SHA256 = sha256Hex(new Uint8Array());

/** An environment is invalid, or a folder or an image cannot become one. The message is for users. */
export class EnvironmentError extends Error {
  override readonly name = 'EnvironmentError';
}

function isText(text: string): boolean {
  return text.isWellFormed() && !text.includes('\0');
}

const Text = z.string().refine(isText, 'expected text without NUL');

export const Description = z.strictObject({
  layout: z.enum(['prefix', 'root']),
  platform: z.enum(['linux-x64', 'linux-arm64', 'win32-x64', 'darwin-arm64', 'darwin-x64']),
  variables: z.record(Text.regex(/^[^=]+$/), Text),
  /** An image's `Entrypoint`, `Cmd` and `WorkingDir`. */
  entrypoint: z.array(Text).min(1).optional(),
  command: z.array(Text).min(1).optional(),
  workdir: Text.startsWith('/').optional(),
});
export type Description = z.infer<typeof Description>;

export interface Manifest {
  readonly description: Description;
  /** Sorted by path. Every folder has an entry. */
  readonly entries: readonly Entry[];
}

export function entryError(path: string, problem: string): EnvironmentError {
  return new EnvironmentError(`${JSON.stringify(path.slice(0, 200))}: ${problem}`);
}

/** Node decodes a name that is not UTF-8 with replacement characters, and the result would name another file. */
export function checkDecoded(path: string, target = ''): void {
  if (`${path}${target}`.includes('\ufffd')) throw entryError(path, 'the name or the link target is not valid UTF-8');
}

export function checkTotals(entries: number, bytes: number): void {
  if (entries > MAX_ENTRIES) throw new EnvironmentError(`it has more than ${MAX_ENTRIES} files, folders and links`);
  if (bytes > MAX_TREE_BYTES) throw new EnvironmentError(`its files have more than ${MAX_TREE_BYTES / 1024 ** 3} GiB`);
}

function entryProblem(entry: Entry, sizes: ReadonlyMap<string, number>): string | null {
  if (entry.type === 'link') {
    const { target } = entry;
    return target !== '' && isText(target) && Buffer.byteLength(target) <= MAX_TARGET_BYTES ? null : 'the link target is not a valid path';
  }
  if (entry.type === 'folder') return null;
  const isConsistent = (sizes.get(entry.sha256) ?? entry.size) === entry.size && (entry.size === 0) === (entry.sha256 === EMPTY_SHA256);
  return isConsistent ? null : 'its size is inconsistent with its SHA-256';
}

/** Links may point anywhere, because only sandboxed programs follow them. No entry is below a link. */
function checkManifest({ description, entries }: Manifest): void {
  const folders = new Set(['']);
  const sizes = new Map<string, number>();
  let previous = '';
  let bytes = 0;
  for (const entry of entries) {
    const { path } = entry;
    const problem = pathProblem(path) ?? entryProblem(entry, sizes);
    if (problem !== null) throw entryError(path, problem);
    if (comparePaths(previous, path) >= 0) throw entryError(path, 'the path is repeated or out of order');
    if (!folders.has(path.slice(0, Math.max(0, path.lastIndexOf('/'))))) throw entryError(path, 'its parent is not a folder');
    if (entry.type === 'folder') folders.add(path);
    if (entry.type === 'file') {
      sizes.set(entry.sha256, entry.size);
      bytes += entry.size;
    }
    previous = path;
  }
  checkTotals(entries.length, bytes);
  if (!description.platform.startsWith('linux')) checkPortable(entries, description.platform.startsWith('win32'));
  if (description.layout === 'root') checkRoot(entries.filter(({ path }) => !path.includes('/')));
}

/** Windows reads a backslash as a separator, a colon as a stream and some names as devices, and drops a dot or a space at the end. */
const NOT_ON_WINDOWS = /[\\:*?"<>|\p{Cc}]|[. ]$|(^|\/)(con|prn|aux|nul|com\d|lpt\d)(\.[^/]*)?$/iu;

/** The file systems of Windows and macOS ignore letter case. */
function checkPortable(entries: readonly Entry[], isWindows: boolean): void {
  const folded = new Set<string>();
  for (const { path, type } of entries) {
    if (isWindows && (type === 'link' || NOT_ON_WINDOWS.test(path))) throw entryError(path, 'Windows allows no such name, and no link');
    if (folded.has(path.toLowerCase())) throw entryError(path, 'another name differs from it only in case');
    folded.add(path.toLowerCase());
  }
}

function checkRoot(topLevel: readonly Entry[]): void {
  if (topLevel.length > MAX_TOP_LEVEL_ENTRIES) throw new EnvironmentError(`its root has more than ${MAX_TOP_LEVEL_ENTRIES} entries`);
  // The sandbox mounts files in /etc.
  if (topLevel.some(({ path, type }) => path === 'etc' && type !== 'folder')) throw entryError('etc', 'it must be a folder');
}

/** @throws EnvironmentError if the manifest breaks a rule of the format */
export function encodeManifest(manifest: Manifest): Buffer {
  const { error } = Description.safeParse(manifest.description);
  if (error !== undefined) throw entryError(error.issues[0]?.path.join('.') ?? '', error.issues[0]?.message ?? 'it is invalid');
  checkManifest(manifest);
  let size = 0;
  const lines = [manifest.description, ...manifest.entries].map((value) => {
    const line = Buffer.from(`${canonicalJson(value)}\n`);
    // Only the description can exceed this limit, because paths and link targets are bounded.
    if (line.length > MAX_LINE_BYTES) throw new EnvironmentError(`its variables and its command have more than ${MAX_LINE_BYTES} bytes`);
    if ((size += line.length) > MAX_MANIFEST_BYTES)
      throw new EnvironmentError(`its list of files has more than ${MAX_MANIFEST_BYTES} bytes`);
    return line;
  });
  return Buffer.concat(lines);
}

/** The first line of the bytes, with its line break. Empty if it has none. */
function firstLine(bytes: Buffer): Buffer {
  return bytes.subarray(0, bytes.subarray(0, MAX_LINE_BYTES).indexOf('\n') + 1);
}

/** Accepts only the canonical encoding, so that one tree has one id. */
function parseLine<T>(schema: z.ZodType<T>, line: Buffer): T {
  try {
    const text = line.toString('utf8');
    const value = schema.parse(JSON.parse(text));
    if (!isUtf8(line) || `${canonicalJson(value)}\n` !== text) throw new SyntaxError('the line is not canonical JSON');
    return value;
  } catch (cause) {
    throw new EnvironmentError('its manifest is malformed', { cause });
  }
}

/** Needs only the first line of a manifest. @throws EnvironmentError */
export function decodeDescription(bytes: Buffer): Description {
  return parseLine(Description, firstLine(bytes));
}

/** @throws EnvironmentError */
export function decodeManifest(bytes: Buffer): Manifest {
  const manifest = { description: decodeDescription(bytes), entries: [] as Entry[] };
  for (let at = firstLine(bytes).length; at < bytes.length;) {
    const line = firstLine(bytes.subarray(at));
    checkTotals(manifest.entries.push(parseLine(Entry, line)), 0);
    at += line.length;
  }
  checkManifest(manifest);
  return manifest;
}

/** The files whose contents the archive stores, in order: the first non-empty file with each SHA-256. */
export function contentsOf(entries: readonly Entry[]): FileEntry[] {
  const first = new Map<string, FileEntry>();
  for (const entry of entries) if (entry.type === 'file' && entry.size > 0 && !first.has(entry.sha256)) first.set(entry.sha256, entry);
  return [...first.values()];
}

export function totalSize(files: readonly { readonly size: number }[]): number {
  return files.reduce((sum, { size }) => sum + size, 0);
}
