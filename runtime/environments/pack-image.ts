import { createHash } from 'node:crypto';

import { Parser } from 'tar/parse';
import type { ReadEntry } from 'tar/read-entry';

import { GridError } from '../errors.ts';
import { sortEntries } from '../files/file-set.ts';
import { Spool } from '../files/spool.ts';
import { compressionOf, layerStream } from './layer-stream.ts';
import { type Addition, LayeredTree } from './layered-tree.ts';
import { type Description, entryError, EnvironmentError, MAX_TREE_BYTES, totalSize } from './manifest.ts';
import { findImage } from './oci-layout.ts';
import { type ArchiveTarget, type PackedEnvironment, writeArchive } from './write-archive.ts';

/** An image is a decompression bomb if its layers expand to more than both this size and this multiple of their own size. */
const BOMB_BYTES = 1024 ** 3;
const BOMB_RATIO = 100;

const BLOCK_BYTES = 512;
const FILE_TYPES: ReadonlySet<string> = new Set(['File', 'OldFile', 'ContiguousFile']);

export interface ImageToPack extends ArchiveTarget {
  /** A folder in the OCI image layout. */
  readonly ociLayout: string;
  readonly platform: Description['platform'];
}

/**
 * Flattens an image into an environment of the layout `root`. The contents of its files go to one unlinked file in the temporary folder, so
 * no name from a layer is ever created on this machine. Owners, times, extended attributes, devices and all mode bits but "executable" are
 * dropped. It blocks at times, so a server runs it through pack.main.ts.
 *
 * @throws EnvironmentError, or an error of the file system
 */
export async function packImage({ ociLayout, platform, ...target }: ImageToPack): Promise<PackedEnvironment> {
  const { description, layers } = await findImage(ociLayout, platform);
  const flattener = new Flattener(Math.min(MAX_TREE_BYTES, Math.max(BOMB_BYTES, BOMB_RATIO * totalSize(layers))));
  try {
    for (const [n, { file }] of layers.entries()) {
      await flattener.addLayer(layerStream(file)).catch((cause: Error) => {
        if (cause instanceof GridError || 'syscall' in cause) throw cause;
        const problem = cause instanceof EnvironmentError ? cause.message : `it is damaged or not a tar archive (${cause.message})`;
        throw new EnvironmentError(`layer ${n + 1} of the image: ${problem}`, { cause });
      });
    }
    const manifest = { description, entries: sortEntries(flattener.tree.entries()) };
    return await writeArchive(manifest, ({ sha256, size }) => flattener.contentsOf(sha256, size), target);
  } finally {
    flattener.close();
  }
}

/** Merges layers into one tree. The tar parser is synchronous on uncompressed input, so `write` throws its listeners' errors. */
class Flattener {
  readonly tree = new LayeredTree();
  readonly #spool = new Spool();
  /** Where the contents with each SHA-256 start in the spool. */
  readonly #starts = new Map<string, number>();
  readonly #maxBytes: number;
  #expandedBytes = 0;
  #unfinished: ReadEntry | null = null;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  async addLayer(archive: AsyncIterable<Buffer>): Promise<void> {
    this.tree.startLayer();
    const parser = new Parser({ strict: true, brotli: false, zstd: false });
    let hasStarted = false;
    let hasEnded = false;
    let rest: Buffer = Buffer.alloc(0);
    parser.on('entry', (entry: ReadEntry) => this.#add(entry));
    parser.on('eof', () => void (hasEnded = true));
    parser.on('ignoredEntry', ({ path }: ReadEntry) => {
      throw entryError(path, 'it is a sparse file, has an unknown type, or has an oversized header');
    });
    parser.on('meta', (text: string) => {
      if (/^\d+ GNU\.sparse\./m.test(text)) throw new EnvironmentError('it contains a sparse file');
    });
    for await (const chunk of archive) {
      this.#checkSize((this.#expandedBytes += chunk.length));
      if (hasEnded) continue;
      // The parser gets whole blocks, so that `remain` below does not depend on how the data was split.
      const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
      const blocks = bytes.subarray(0, bytes.length - (bytes.length % BLOCK_BYTES));
      rest = bytes.subarray(blocks.length);
      if (blocks.length === 0) continue;
      // The parser would decompress a second level of compression by itself, without a size limit.
      if (!hasStarted && compressionOf(blocks) !== null) throw new Error('compressed twice');
      hasStarted = true;
      parser.write(blocks);
    }
    if (hasEnded) return;
    // Some tools write neither the end mark nor the padding of the last file.
    const { remain = 0 } = this.#unfinished ?? {};
    if (remain > rest.length || (remain === 0 && rest.length > 0)) throw new Error('cut off');
    if (remain > 0) parser.write(Buffer.concat([rest], BLOCK_BYTES));
  }

  contentsOf(sha256: string, size: number): AsyncIterable<Uint8Array> {
    const start = this.#starts.get(sha256) ?? 0;
    return this.#spool.read(start, start + size);
  }

  close(): void {
    this.#spool.close();
  }

  #checkSize(bytes: number): void {
    if (bytes <= this.#maxBytes) return;
    const limit = this.#maxBytes < MAX_TREE_BYTES ? `over ${BOMB_RATIO} times their own size` : 'the limit of an environment';
    throw new EnvironmentError(`the layers expand to more than ${Math.floor(this.#maxBytes / 1024 ** 2)} MiB, ${limit}`);
  }

  #add(entry: ReadEntry): void {
    const { path, size, mode = 0 } = entry;
    if (!Number.isSafeInteger(size) || size < 0) throw entryError(path, 'its size is not valid');
    this.#checkSize(this.#spool.size + size);
    if (!FILE_TYPES.has(entry.type)) {
      this.tree.add(path, additionOf(entry));
      entry.resume();
      return;
    }
    const start = this.#spool.size;
    const hash = createHash('sha256');
    this.#unfinished = entry;
    entry.on('end', () => {
      const sha256 = hash.digest('hex');
      this.#unfinished = null;
      this.#starts.set(sha256, start);
      this.tree.add(path, { type: 'file', size, sha256, executable: (mode & 0o111) !== 0 });
    });
    entry.on('data', (chunk: Buffer) => {
      hash.update(chunk);
      this.#spool.write(chunk);
    });
  }
}

function additionOf({ type, linkpath: target = '' }: ReadEntry): Addition {
  if (type === 'Directory' || type === 'GNUDumpDir') return { type: 'folder' };
  if (type === 'SymbolicLink') return { type: 'link', target };
  return type === 'Link' ? { type: 'hard-link', target } : { type: 'special' };
}
