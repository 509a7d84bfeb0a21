import { cutEntries } from '#contract/data/cut-tree.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { type Bundle, MAX_BUNDLE_PARTS } from '#contract/jobs/process-fields.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { describeFile, fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { refOfParts } from '#runtime/files/file-set-parts.ts';
import { type Entry, withMode } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, foldersOf, MAX_FILE_SET_ENTRIES, MAX_LISTING_BYTES, sortEntries } from '#runtime/files/file-set.ts';
import { mapBounded } from '#runtime/map-bounded.ts';

import { counted } from './amounts.ts';
import { changedError, joinFiles } from './joined-files.ts';
import { type PackedObject, wholeFileSetOf } from './packed-object.ts';
import type { PackedPart, Packing } from './packing.ts';
import { ScanGroup } from './scan/scan-group.ts';
import { Scan } from './scan/scan.ts';
import { byPath } from './walk-files.ts';
import type { Tree } from './walk-tree.ts';

const CONCURRENT_READS = 8;

/** A listing followed by the contents of its files. If a file grows after it was hashed, as a log does, only the hashed part is read. */
interface FileSet extends ByteFile {
  /** All bytes, with a check of each file's hash. */
  readonly open: PackedObject['open'];
}

/** A part of a tree. Its paths are relative to `folder`, which is '' for the root. */
export interface PlacedSet {
  readonly folder: string;
  readonly object: PackedObject;
}

/**
 * Adds a tree to the job. The files of a part that an earlier call has packed unchanged are read only if the grid lacks that part.
 *
 * @param last further parts, whose paths come after those of the tree
 */
export async function packTree(packing: Packing, label: string, tree: Tree, last: readonly PackedObject[] = []): Promise<Bundle> {
  packing.step = `reading ${label}`;
  for (const { location } of tree.files) packing.locations.push(location);
  packing.treeFiles.push(tree.files);
  const group = new ScanGroup(tree.files);
  const sets: PlacedSet[] = [];
  for (const { folder, entries } of cutEntries([...tree.files, ...tree.others].sort(byPath), MAX_BUNDLE_PARTS - last.length)) {
    const part = { files: entries.filter((entry) => 'size' in entry), others: entries.filter((entry) => 'type' in entry) };
    sets.push({ folder, object: await packFileSet(packing, label, part, group) });
  }
  group.save();
  sets.push(...last.map((object) => ({ folder: '', object })));
  const bundle = addBundle(packing, { label, contents: counted(tree.files.length, 'file') }, sets);
  if (bundle.parts !== undefined) await checkListing(label, tree, bundle, sets);
  return bundle;
}

/** Adds the file sets of one tree to the job. */
export function addBundle(packing: Packing, named: Pick<PackedPart, 'label' | 'contents'>, sets: readonly PlacedSet[]): Bundle {
  const parts = sets.map(({ folder, object }) => ({ ...object.ref, ...(folder !== '' && { folder }) }));
  packing.parts.push({ ...named, objects: sets.map(({ object }) => object) });
  const [first] = parts;
  return first !== undefined && parts.length === 1 ? { object: first } : { object: refOfParts(parts), parts };
}

/** The parts together have the limits of one file set. They are joined only if they may exceed one. */
async function checkListing(label: string, { files, others }: Tree, bundle: Bundle, sets: readonly PlacedSet[]): Promise<void> {
  const entries = [...files, ...others];
  const longestFolder = Math.max(...sets.map(({ folder }) => Buffer.byteLength(JSON.stringify(folder))));
  const listingBytes = files.reduce((rest, { size }) => rest - size, bundle.object.size + longestFolder * entries.length);
  if (listingBytes <= MAX_LISTING_BYTES && entries.length + foldersOf(entries).size <= MAX_FILE_SET_ENTRIES) return;
  const objects = sets.map(({ object }) => object);
  await wholeFileSetOf(bundle, objects).catch((error: unknown) => refuse(label, error));
}

function refuse(label: string, error: unknown): never {
  if (!(error instanceof FileSetError)) throw error;
  throw new GridError('BAD_SPEC', `${label} cannot be sent: ${error.message}`, { fix: 'leave out what the job does not need' });
}

async function packFileSet(packing: Packing, label: string, tree: Tree, group: ScanGroup): Promise<PackedObject> {
  const scan = new Scan(packing, tree.files, ['file set', 1, tree.others], group);
  if (scan.known === null) {
    const set = await fileSetOf(packing, label, tree);
    // Checking the times is much cheaper than hashing each file once more.
    let object = scan.isSettled ? await packing.hash(set) : null;
    if (object === null || !scan.isUnchanged()) object = await packing.hash({ size: set.size, read: set.open });
    scan.save([object.ref.sha256, String(object.ref.size)]);
    return {
      ...object,
      onChanged: scan.forget,
      read: (start, end) => set.read(start, end),
      async *open() {
        yield* scan.isSettled && scan.isUnchanged() ? set.read(0, set.size) : set.open();
      },
    };
  }
  const ref = { sha256: scan.known[0] ?? '', size: Number(scan.known[1]) };
  let described: Promise<FileSet> | undefined;
  async function describedSet(): Promise<FileSet> {
    const set = await (described ??= fileSetOf(packing, label, tree));
    if (set.size === ref.size) return set;
    scan.forget();
    throw changedError(label);
  }
  return {
    ref,
    onChanged: scan.forget,
    async *open() {
      yield* (await describedSet()).open();
    },
    async *read(start, end) {
      yield* (await describedSet()).read(start, end);
    },
  };
}

async function fileSetOf(packing: Packing, label: string, { files, others }: Tree): Promise<FileSet> {
  const changed = (cause: unknown): GridError => {
    const message = `${label} changed while it was packed: ${messageOf(cause)}`;
    return new GridError('CONFLICT', message, { fix: 'submit again when nothing writes to it, or move that file out of it', cause });
  };
  const described = await mapBounded(files, CONCURRENT_READS, async (file) => {
    await packing.pause();
    const entry = await describeFile(file.location, file.path).catch((error: unknown) => Promise.reject(changed(error)));
    return file.mode === undefined ? entry : withMode(entry, file.mode);
  });
  const entries = sortEntries<Entry>([...described, ...others]);
  let listing: Buffer;
  try {
    listing = encodeListing(entries);
  } catch (error) {
    refuse(label, error);
  }
  const locations = new Map(files.map((file) => [file.path, file.location]));
  const locate = ({ path }: Entry): string => locations.get(path) ?? '';
  const contents = entries.flatMap((entry) =>
    entry.type === 'file' ? { path: entry.path, location: locate(entry), size: entry.size } : [],
  );
  return {
    ...joinFiles([listing, ...contents]),
    async *open() {
      try {
        yield* fileSetBytes(entries, locate);
      } catch (error) {
        throw changed(error);
      }
    },
  };
}
