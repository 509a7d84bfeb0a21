import { Entry, type FileEntry, ResultEntry } from './file-entry.ts';
import { createSha256 } from './file-platform.ts';
import { comparePaths, linkProblem, outputPathProblem, parentsOf, pathProblem } from './relative-path.ts';

/**
 * A file set is a tree of files as one byte stream. Bundles, the files of results and the checkpoints of commands use it.
 *
 *   line 1   `corpgrid.files.v1`
 *   line 2   the listing: a JSON array of entries, sorted by path
 *   rest     the contents of the regular files in that order, without separators
 *
 * Equal trees give equal bytes, and devices vote on those bytes, so the encoding must never change. There is no compression, so a set
 * takes no more disk space than its size and its entries.
 */

const MAGIC = 'corpgrid.files.v1\n';
export const MAX_FILE_SET_ENTRIES = 100_000;
export const MAX_LISTING_BYTES = 32 * 1024 * 1024;

/** The bytes are not a valid file set, or the entries cannot form one. */
export class FileSetError extends Error {
  override readonly name = 'FileSetError';
}

export function mismatchError({ path }: FileEntry): FileSetError {
  return new FileSetError(`${JSON.stringify(path)}: the contents do not match their SHA-256`);
}

export function sortEntries<E extends ResultEntry>(entries: readonly E[]): E[] {
  return entries.toSorted((a, b) => comparePaths(a.path, b.path));
}

/** @throws FileSetError unless the entries are sorted, unique, and safe to create below a folder */
export function checkEntries(entries: readonly ResultEntry[]): void {
  const leaves = new Set<string>();
  const folders = new Set<string>();
  let previous: string | null = null;
  for (const entry of entries) {
    const { path } = entry;
    const refuse = (problem: string): never => {
      throw new FileSetError(`${JSON.stringify(path.slice(0, 200))}: ${problem}`);
    };
    const problem = pathProblem(path) ?? (entry.type === 'link' ? linkProblem(path, entry.target) : null);
    if (problem !== null) refuse(problem);
    if (previous !== null && comparePaths(previous, path) >= 0) refuse('the path is repeated or out of order');
    if ('mode' in entry && !hasCanonicalMode(entry)) refuse('the mode is the usual one, or contradicts "executable"');
    for (const parent of entry.type === 'deleted' ? [] : parentsOf(path)) {
      if (leaves.has(parent)) refuse('the path is below a file or a link, or is in a deleted folder');
      folders.add(parent);
    }
    (entry.type === 'folder' ? folders : leaves).add(path);
    if (leaves.size + folders.size > MAX_FILE_SET_ENTRIES) refuse(`there are more than ${MAX_FILE_SET_ENTRIES} files and folders`);
    previous = path;
  }
}

function hasCanonicalMode({ mode, executable }: { readonly executable?: boolean; readonly mode?: number | undefined }): boolean {
  return mode === undefined || (mode !== (executable === false ? 0o644 : 0o755) && executable !== ((mode & 0o100) === 0));
}

/** The folders that these entries name or are in, each before those in it. */
export function foldersOf(entries: readonly { readonly path: string; readonly type?: string }[]): Set<string> {
  const folders = new Set<string>();
  for (const { path, type } of entries) {
    if (!folders.has(path.slice(0, Math.max(0, path.lastIndexOf('/'))))) for (const parent of parentsOf(path)) folders.add(parent);
    if (type === 'folder') folders.add(path);
  }
  return folders;
}

/** The file or folder of a shared input: the longest path that all its entries start with, apart from the folders above others. */
export function rootOf({ entries }: { readonly entries: readonly Entry[] }): string {
  const filled = foldersOf(entries.map(({ path }) => ({ path })));
  const leaves = entries.flatMap(({ path }) => (filled.has(path) ? [] : `${path}/`));
  return parentsOf(leaves[0] ?? '').findLast((root) => leaves.every((leaf) => leaf.startsWith(`${root}/`))) ?? '';
}

/** The first two lines of the set with these entries. @throws FileSetError */
export function encodeListing(entries: readonly ResultEntry[]): Buffer {
  checkEntries(entries);
  const inFieldOrder = entries.map((entry) => {
    const { type, path } = entry;
    if (entry.type === 'file')
      return { type, path, size: entry.size, sha256: entry.sha256, executable: entry.executable, mode: entry.mode, isLink: entry.isLink };
    if (entry.type === 'folder') return { type, path, mode: entry.mode, isLink: entry.isLink };
    return entry.type === 'link' ? { type, path, target: entry.target } : { type, path };
  });
  const bytes = Buffer.from(`${MAGIC}${JSON.stringify(inFieldOrder)}\n`);
  if (bytes.length > MAX_LISTING_BYTES) throw new FileSetError(`the list of files is larger than ${MAX_LISTING_BYTES} bytes`);
  return bytes;
}

/** A file set that is being read. */
export interface FileSetReader {
  /** Validated: sorted, unique, and safe to create below a folder. */
  readonly entries: readonly Entry[];
  /** The sorted paths of the entries of the type `deleted`, which `entries` leaves out. */
  readonly deleted: readonly string[];
  /** The size of the first two lines, and of the whole set according to its listing. */
  readonly listingBytes: number;
  readonly totalBytes: number;
  /** The contents of the next regular file. Read every file, in order. Throws FileSetError at the end if the SHA-256 differs. */
  contents(entry: FileEntry): AsyncGenerator<Uint8Array>;
  /** Like `contents`, for a caller that checks the SHA-256 on another thread. */
  uncheckedContents(entry: FileEntry): AsyncGenerator<Uint8Array>;
  /** Reads the source to its end. @throws FileSetError if bytes follow the last file */
  finish(): Promise<void>;
}

type Source = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Reads the listing of a file set, passes a reader to `use`, and closes the source however that ends. @throws FileSetError */
export async function readFileSet<T>(source: Source, use: (reader: FileSetReader) => T | Promise<T>): Promise<T> {
  const chunks = (async function* () {
    yield* source;
  })();
  let rest: Uint8Array = new Uint8Array();

  /** Up to `max` bytes; none at the end of the source. */
  async function take(max: number): Promise<Uint8Array> {
    while (rest.length === 0) {
      const next = await chunks.next();
      if (next.done === true) break;
      rest = next.value;
    }
    const taken = rest.subarray(0, max);
    rest = rest.subarray(taken.length);
    return taken;
  }

  async function line(maxBytes: number): Promise<Buffer> {
    const parts: Uint8Array[] = [];
    for (let size = 0; size < maxBytes;) {
      // Up to the line break, or else all buffered bytes, or else one byte, which reads the next chunk.
      const part = await take(rest.indexOf(0x0a) + 1 || rest.length || 1);
      parts.push(part);
      size += part.length;
      if (part.length === 0 || part.at(-1) === 0x0a) break;
    }
    return Buffer.concat(parts);
  }

  async function* uncheckedContents({ path, size }: FileEntry): AsyncGenerator<Uint8Array> {
    for (let left = size; left > 0;) {
      const chunk = await take(left);
      if (chunk.length === 0) throw new FileSetError(`${JSON.stringify(path)}: the data ends before the file does`);
      left -= chunk.length;
      yield chunk;
    }
  }

  async function* contents(entry: FileEntry): AsyncGenerator<Uint8Array> {
    const hash = createSha256();
    for await (const chunk of uncheckedContents(entry)) {
      hash.update(chunk);
      yield chunk;
    }
    if (hash.digest('hex') !== entry.sha256) throw mismatchError(entry);
  }

  async function finish(): Promise<void> {
    if ((await take(1)).length > 0) throw new FileSetError('there is data after the last file');
  }

  try {
    const magic = await line(MAGIC.length);
    if (magic.toString('latin1') !== MAGIC) throw new FileSetError('the data is not a CorpGrid file set');
    const listing = await line(MAX_LISTING_BYTES);
    const listed = parseListing(listing);
    const entries = listed.filter((entry) => entry.type !== 'deleted');
    const deleted = listed.flatMap(({ type, path }) => (type === 'deleted' ? path : []));
    const listingBytes = magic.length + listing.length;
    const totalBytes = entries.reduce((sum, entry) => sum + (entry.type === 'file' ? entry.size : 0), listingBytes);
    return await use({ entries, deleted, listingBytes, totalBytes, contents, uncheckedContents, finish });
  } finally {
    await chunks.return();
  }
}

/** Accepts only the canonical encoding, so that a tree on disk determines the bytes of its set. */
function parseListing(listing: Buffer): ResultEntry[] {
  let entries: ResultEntry[];
  try {
    const parsed: unknown = JSON.parse(listing.toString('utf8'));
    if (!Array.isArray(parsed) || parsed.length > MAX_FILE_SET_ENTRIES) throw new RangeError('not a list, or too long');
    entries = parsed.map((entry) => ResultEntry.parse(entry));
  } catch (cause) {
    throw new FileSetError('the list of files is malformed or too long', { cause });
  }
  if (!encodeListing(entries).subarray(MAGIC.length).equals(listing)) throw new FileSetError('the list of files is not in canonical form');
  return entries;
}

/** Why a client cannot safely write this entry of a result to its disk, or null. */
export function resultEntryProblem(entry: ResultEntry): string | null {
  if (entry.type !== 'link') return outputPathProblem(entry.path);
  // Windows would read a backslash as a separator, and a letter with a colon as a drive.
  if (/[\p{Cc}\\]|^[a-z]:/iu.test(entry.target)) return 'the link target contains a control character, a backslash or a drive';
  return outputPathProblem(entry.path) ?? linkProblem(entry.path, entry.target);
}

/** Why a file set of this size cannot be the files of a shard's result, or null. */
export function outputsProblem(set: Pick<FileSetReader, 'entries' | 'deleted' | 'totalBytes'>, size: number): string | null {
  for (const entry of [...set.entries, ...set.deleted.map((path) => ({ type: 'deleted' as const, path }))]) {
    const problem = resultEntryProblem(entry);
    if (problem !== null) return `${JSON.stringify(entry.path.slice(0, 200))}: ${problem}`;
  }
  return set.totalBytes === size ? null : `its files add up to ${set.totalBytes} bytes, but it has ${size}`;
}

/** Whether a file set of this size has no entries. */
export function isEmptyFileSet({ size }: { readonly size: number }): boolean {
  return size === `${MAGIC}[]\n`.length;
}
