import { MAX_WHOLE_BYTES } from '#contract/data/uploads.ts';
import { MAX_PACKS, type ShardTable, type TableRow } from '#contract/jobs/shard-table.ts';
import { MAX_INLINE_SHARDS, MAX_SHARDS, OBJECT_LIMIT, type ObjectRef } from '#contract/primitives.ts';
import type { ChunkList } from '#runtime/chunks/chunk-list.ts';
import type { ChunkCutter } from '#runtime/chunks/cut-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import { createSha256, type Hash, sha256Of } from '#runtime/files/file-platform.ts';
import { type Entry, foldersAbove } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, sortEntries } from '#runtime/files/file-set.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';

import { counted, sizeText } from './amounts.ts';
import { joinFiles, openPart, type Part } from './joined-files.ts';
import { objectIn, type PackedObject } from './packed-object.ts';
import type { Packing } from './packing.ts';
import { ScanGroup } from './scan/scan-group.ts';
import { Scan } from './scan/scan.ts';
import type { ShardItem } from './shard-folders.ts';
import { TableWriter } from './table-writer.ts';
import { byPath, type FoundFile, modesAbove } from './walk-files.ts';

/** Shards from files. The files are read twice, to hash and to upload them, and are neither copied nor held in memory. */

const LABEL = 'input files';
const CHUNK_BYTES = 256 * 1024;
/** A file of this size or more is an object of its own, unless that would make too many objects. */
const LARGE_FILE_BYTES = 256 * 1024;
/** A pack is an object that holds files end to end. Its maximum size is this multiple of the size at which a file is large. */
const PACK_FACTOR = 16;
const NEWLINE = Buffer.from('\n');

/** The input bytes of a shard: a file, or the file set of a folder, which is its listing followed by its files. */
interface Input extends ShardItem {
  readonly set?: { readonly listing: Buffer; readonly files: readonly FoundFile[] };
}

type Sized = Pick<FoundFile, 'path' | 'size'>;

interface Pack {
  readonly members: readonly Input[];
  readonly index: number;
  readonly hash: Hash;
  /** Those of the members, and then the pack's own. */
  readonly hashes: CachedHashes;
  /** The total size of the members that have a row so far. */
  size: number;
  /** Only for a large pack: the cutter while it is read, and then the list. */
  cutter?: ChunkCutter | undefined;
  list?: ChunkList | undefined;
}

/** The hashes of some files, from their last scan if they are unchanged. They are cached by the order of the calls. */
class CachedHashes {
  readonly #scan: Scan;
  readonly #hashes: string[] = [];

  constructor(scan: Scan) {
    this.#scan = scan;
  }

  async next(compute: () => Promise<string> | string): Promise<string> {
    const hash = this.#scan.known?.[this.#hashes.length] ?? (await compute());
    this.#hashes.push(hash);
    return hash;
  }

  save(): void {
    this.#scan.save(this.#hashes);
  }
}

function partsOf(file: Input): Part[] {
  return file.set === undefined ? [file] : [file.set.listing, ...file.set.files];
}

/** Each chunk is a view of `buffer`, valid until the next one. A buffer for each of many small files would raise the peak memory. */
function* chunksOf(file: Input, buffer: Buffer): Generator<Buffer> {
  if (file.set !== undefined) {
    yield file.set.listing;
    for (const member of file.set.files) yield* chunksOf(member, buffer);
    return;
  }
  const opened = openPart(file);
  try {
    for (let at = 0; at < file.size;) {
      const length = opened.read(buffer, Math.min(buffer.length, file.size - at), at);
      at += length;
      yield buffer.subarray(0, length);
    }
  } finally {
    opened.close();
  }
}

function checkSizes(files: readonly FoundFile[], limit: number): void {
  const large = files.find(({ size }) => size > limit);
  if (large === undefined) return;
  const message = `${large.path} has ${counted(large.size, 'byte')}; the limit of a shard's input is ${sizeText(OBJECT_LIMIT)}`;
  throw new GridError('TOO_LARGE', message, { fix: 'split the file' });
}

/** Cuts the list wherever the next file would not fit, and after each file that `isLast`. A file takes its size plus `extra`. */
function groupFiles<File extends Sized>(files: readonly File[], limit: number, extra: number, isLast?: (file: File) => boolean): File[][] {
  const groups: File[][] = [];
  let free = 0;
  for (const file of files) {
    const size = file.size + extra;
    const current = groups.at(-1);
    if (current === undefined || size > free) {
      groups.push([file]);
      free = limit - size;
    } else {
      current.push(file);
      free -= size;
    }
    if (isLast?.(file) === true) free = 0;
  }
  return groups;
}

/** One shard for each group of files, whose standard input is the files with a newline after each. */
export async function packFileGroups(packing: Packing, files: readonly FoundFile[], shardKiB: number): Promise<ObjectRef[]> {
  checkSizes(files, OBJECT_LIMIT - NEWLINE.length);
  const groups = groupFiles(files, shardKiB * 1024, NEWLINE.length);
  if (groups.length > MAX_INLINE_SHARDS) {
    throw new GridError('BAD_SPEC', `these files make ${groups.length} shards; the limit is ${MAX_INLINE_SHARDS}`, {
      path: 'shards.files.shardKiB',
      fix: `raise shards.files.shardKiB above ${Math.ceil((shardKiB * groups.length) / MAX_INLINE_SHARDS)}`,
    });
  }
  const objects: PackedObject[] = [];
  for (const group of groups) {
    packing.step = `reading ${LABEL}: shard ${objects.length + 1} of ${groups.length}`;
    objects.push(await packing.hash(joinFiles(group.flatMap((file) => [file, NEWLINE]))));
  }
  packing.parts.push({ label: LABEL, contents: counted(files.length, 'file'), objects });
  return objects.map(({ ref }) => ref);
}

/**
 * Assigns the files that are not empty to at most `maxPacks` packs. Most packs end at a file chosen by a hash, so a file that grows or is
 * added changes few other packs. The hash covers the file's name and size, so its folder may be renamed.
 */
export function planPacks<File extends Sized>(files: readonly File[], maxPacks = MAX_PACKS): File[][] {
  const keyOf = ({ path, size }: File): string => `${size} ${path.slice(path.lastIndexOf('/') + 1)}`;
  for (let large = LARGE_FILE_BYTES; large <= OBJECT_LIMIT; large *= 2) {
    const small = files.filter(({ size }) => size > 0 && size < large);
    const own = files.filter(({ size }) => size >= large).map((file) => [file]);
    const limit = Math.min(PACK_FACTOR * large, OBJECT_LIMIT);
    // The hash serves as a random number, so that such a cut comes about once in `limit / 2` bytes.
    const isLast = (file: File): boolean =>
      Number.parseInt(sha256Of(Buffer.from(keyOf(file))).slice(0, 8), 16) / 2 ** 32 < (2 * file.size) / limit;
    const packs = [...groupFiles(small, limit, 0, isLast), ...own];
    if (packs.length <= maxPacks) return packs;
  }
  throw new GridError('TOO_LARGE', `these files do not fit into ${counted(maxPacks, 'object')} of ${sizeText(OBJECT_LIMIT)}`, {
    fix: 'split them into several jobs',
  });
}

/** A folder's files are read here once more than other inputs, because their hashes come first in its file set. */
async function inputOf(packing: Packing, item: ShardItem, scratch: Buffer, group: ScanGroup): Promise<Input> {
  if (item.tree === undefined) return item;
  packing.step = `reading ${item.path}`;
  const files = item.tree.files.toSorted(byPath);
  const entries: Entry[] = [...foldersAbove(item.path, modesAbove(packing, item)), ...item.tree.others];
  const hashes = new CachedHashes(new Scan(packing, files, ['folder', 1], group));
  for (const file of files) {
    const sha256 = await hashes.next(async () => {
      const hash = createSha256();
      for (const chunk of chunksOf(file, scratch)) {
        hash.update(chunk);
        await packing.pause();
      }
      return hash.digest('hex');
    });
    entries.push({ type: 'file', path: file.path, size: file.size, sha256, executable: file.executable, mode: file.mode });
  }
  hashes.save();
  try {
    const listing = encodeListing(sortEntries(entries));
    return { ...item, size: listing.length + item.size, set: { listing, files } };
  } catch (error) {
    if (!(error instanceof FileSetError)) throw error;
    throw new GridError('BAD_SPEC', `${item.path} cannot be sent: ${error.message}`, { fix: 'move out what the job does not need' });
  }
}

/** One shard for each item. With `placeFiles` it is in the shard's working directory; otherwise it is standard input. */
export async function packFileTable(
  packing: Packing,
  items: readonly ShardItem[],
  placeFiles: boolean,
  table = new TableWriter(packing, LABEL),
): Promise<ShardTable> {
  if (items.length > MAX_SHARDS) {
    const message = `${counted(items.length, 'file')} match; the limit of one job is ${counted(MAX_SHARDS, 'shard')}`;
    throw new GridError('TOO_LARGE', message, { fix: 'split them into several jobs' });
  }
  const scratch = Buffer.allocUnsafe(CHUNK_BYTES);
  const group = new ScanGroup(items.flatMap((item) => item.tree?.files ?? item));
  const files: Input[] = [];
  for (const item of items) files.push(await inputOf(packing, item, scratch, group));
  checkSizes(files, OBJECT_LIMIT);
  for (const { path } of files) {
    const problem = pathProblem(path);
    if (problem !== null) throw new GridError('BAD_SPEC', `${path}: ${problem}`, { fix: 'rename or move the file' });
  }
  const packs = planPacks(files).map((members: readonly Input[], index): Pack => {
    const read = members.flatMap((member) => member.set?.files ?? member);
    const listings = members.map(({ set }) => set && sha256Of(set.listing));
    return {
      members,
      index,
      hash: createSha256(),
      size: 0,
      hashes: new CachedHashes(new Scan(packing, read, ['pack', 1, listings], group)),
    };
  });
  const packByFirstFile = new Map(packs.map((pack) => [pack.members[0], pack]));

  /** Adds the file to the hash and the chunk list of its pack, and returns its own hash. */
  async function hashInto(pack: Pack, file: FoundFile): Promise<string> {
    const isAlone = pack.members.length === 1;
    const isLarge = pack.size === 0 && pack.members.reduce((sum, { size }) => sum + size, 0) > MAX_WHOLE_BYTES;
    if (isLarge) pack.cutter = new (await import('#runtime/chunks/cut-chunks.ts')).ChunkCutter();
    let own: Hash | undefined;
    let whole: string | undefined;
    for (const chunk of chunksOf(file, scratch)) {
      pack.hash.update(chunk);
      await pack.cutter?.add(chunk);
      await packing.pause();
      // A Hash object for each of many small files would take much more memory.
      if (chunk.length === file.size) whole = sha256Of(chunk);
      else if (!isAlone) (own ??= createSha256()).update(chunk);
    }
    if (file === pack.members.at(-1)) {
      pack.list = await pack.cutter?.finish();
      pack.cutter = undefined;
    }
    return whole ?? (own ?? pack.hash.copy()).digest('hex');
  }

  // The members of a pack are in the order of the files, so only one pack of several files is open at a time.
  let shared: Pack | undefined;
  const modesByFolder = new Map<string, number[] | undefined>();
  for (const [n, file] of files.entries()) {
    if (n % 100 === 0 || file.size > CHUNK_BYTES) packing.step = `reading ${LABEL}: ${n + 1} of ${files.length}`;
    const row: TableRow = placeFiles && file.executable ? { path: file.path, executable: true } : { path: file.path };
    if (placeFiles && file.mode !== undefined) row.mode = file.mode;
    const folder = file.path.slice(0, file.path.lastIndexOf('/') + 1);
    if (placeFiles && !modesByFolder.has(folder)) modesByFolder.set(folder, modesAbove(packing, file));
    if (file.set === undefined && modesByFolder.get(folder)) row.folderModes = modesByFolder.get(folder);
    if (placeFiles && packing.timeOrder) row.timeOrder = packing.timeOrder.of(file.set?.files ?? [file]);
    if (file.links !== undefined) row.links = file.links;
    if (file.set !== undefined) row.extract = true;
    else if (placeFiles) packing.times.set(file.path, file.modifiedMs);
    const pack = file.size === 0 ? undefined : (packByFirstFile.get(file) ?? shared);
    if (pack !== undefined) {
      if (pack.members.length > 1) shared = pack;
      row.data = {
        pack: pack.index,
        offset: pack.size,
        size: file.size,
        sha256: await pack.hashes.next(() => hashInto(pack, file)),
      };
      pack.size += file.size;
    }
    table.add(row);
  }
  const objects: PackedObject[] = [];
  for (const { hash, hashes, size, members, list } of packs) {
    const ref = { sha256: await hashes.next(() => hash.digest('hex')), size };
    hashes.save();
    objects.push({ ...objectIn(ref, joinFiles(members.flatMap(partsOf))), list, isShardInput: true, onChanged: group.forget });
  }
  group.save();
  return {
    ...(await table.finish(files.every(({ set }) => set !== undefined) ? 'folder' : 'file', [], objects)),
    ...(placeFiles && { placeFiles }),
  };
}
