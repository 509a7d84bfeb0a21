import { makeZip } from 'client-zip';
import { Header, Pax } from 'tar';

/** The file formats of an archive. Both stream, and an archive that was not ended lacks its end mark. */

/** Receives the archive. It resolves when the reader wants more, and rejects when the reader has left. */
export type Write = (chunk: Uint8Array) => Promise<void>;

export interface ArchiveEntry {
  readonly path: string;
  readonly size: number;
  readonly mode: number;
  readonly mtime: Date;
}

export interface ArchiveWriter {
  /** One file at a time. `contents` has exactly the entry's size. */
  add(entry: ArchiveEntry, contents: AsyncGenerator<Uint8Array>): Promise<void>;
  /** A symbolic link, or without `target` a folder. */
  addOther(entry: Omit<ArchiveEntry, 'size'> & { readonly target?: string }): Promise<void>;
  end(): Promise<void>;
}

const BLOCK_BYTES = 512;
/** The file type of a symbolic link in a Unix mode. */
const S_IFLNK = 0o120000;

export function tarWriter(write: Write): ArchiveWriter {
  async function writeHeader(
    type: 'File' | 'Directory' | 'SymbolicLink',
    { mode, ...fields }: ArchiveEntry & { linkpath?: string },
  ): Promise<void> {
    const block = Buffer.alloc(BLOCK_BYTES);
    const needsPax = new Header({ type, ...fields, mode, uid: 0, gid: 0 }).encode(block);
    if (needsPax) await write(new Pax(fields).encode());
    await write(block);
  }

  return {
    async add(entry, contents) {
      await writeHeader('File', entry);
      for await (const chunk of contents) await write(chunk);
      await write(new Uint8Array(-entry.size & (BLOCK_BYTES - 1)));
    },
    addOther: ({ target, ...entry }) =>
      target === undefined
        ? writeHeader('Directory', { ...entry, size: 0 })
        : writeHeader('SymbolicLink', { ...entry, size: 0, linkpath: target }),
    end: () => write(new Uint8Array(2 * BLOCK_BYTES)),
  };
}

/**
 * The ZIP64 end record and its locator (APPNOTE 4.3.14 and 4.3.15), if they must precede this end record. Its count of files has 16 bits, and
 * client-zip writes them only for an archive of 4 GiB or more.
 */
function missingZip64Records(endRecord: Uint8Array, files: number): Uint8Array {
  const end = Buffer.from(endRecord);
  const directorySize = end.readUInt32LE(12);
  const directoryOffset = end.readUInt32LE(16);
  if (files < 0xffff || directoryOffset === 0xffffffff) return new Uint8Array();
  const record = Buffer.alloc(56);
  record.writeUInt32LE(0x06064b50, 0);
  record.writeBigUInt64LE(BigInt(record.length - 12), 4);
  // Version 4.5 made the archive, and is needed to extract it.
  for (const at of [12, 14]) record.writeUInt16LE(45, at);
  for (const [n, value] of [files, files, directorySize, directoryOffset].entries()) record.writeBigUInt64LE(BigInt(value), 24 + 8 * n);
  const locator = Buffer.alloc(20);
  locator.writeUInt32LE(0x07064b50, 0);
  locator.writeBigUInt64LE(BigInt(directoryOffset + directorySize), 8);
  // The number of disks.
  locator.writeUInt32LE(1, 16);
  return Buffer.concat([record, locator]);
}

/** The files are stored without compression. client-zip pulls its entries, so each `add` hands one over and waits until it was read. */
export function zipWriter(write: Write): ArchiveWriter {
  const entries = new TransformStream<{ name: string; input?: AsyncIterable<Uint8Array> | string; mode: number; lastModified: Date }>();
  const queue = entries.writable.getWriter();
  let current = Promise.withResolvers<void>();
  let failure: { readonly error: unknown } | null = null;
  let files = 0;

  async function pump(): Promise<void> {
    try {
      // One chunk is held back, because the last one is the end record.
      let held: Uint8Array = new Uint8Array();
      for await (const chunk of makeZip(entries.readable)) {
        if (held.length > 0) await write(held);
        held = chunk;
      }
      await write(Buffer.concat([missingZip64Records(held, files), held]));
      current.resolve();
    } catch (error) {
      failure = { error };
      current.reject(error);
    }
  }
  /** Rejects if the archive has failed, also between two calls. */
  function step(start: () => Promise<void>): Promise<void> {
    if (failure !== null) return Promise.reject(failure.error);
    current = Promise.withResolvers<void>();
    // `pump` reports the cause.
    start().catch(() => {});
    return current.promise;
  }
  current.resolve();
  void pump();

  return {
    async add({ path, mode, mtime }, contents) {
      async function* input(): AsyncGenerator<Uint8Array> {
        yield* contents;
        current.resolve();
      }
      files += 1;
      try {
        await step(() => queue.write({ name: path, input: input(), mode, lastModified: mtime }));
      } finally {
        await contents.return(undefined);
      }
    },
    async addOther({ path, mode, mtime: lastModified, target }) {
      files += 1;
      const entry = target === undefined ? { name: path, mode } : { name: path, mode: S_IFLNK | mode, input: target };
      await step(() => queue.write({ ...entry, lastModified }).then(current.resolve));
    },
    end: () => step(() => queue.close()),
  };
}
