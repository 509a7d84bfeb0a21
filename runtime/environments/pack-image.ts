import type { EntryData } from 'tar';

import { GridError } from '../errors.ts';
import { sortEntries } from '../files/file-set.ts';
import { Spool } from '../files/spool.ts';
import { TarReader } from '../files/tar-reader.ts';
import { compressionOf, layerStream } from './layer-stream.ts';
import { type Addition, LayeredTree } from './layered-tree.ts';
import { type Description, entryError, EnvironmentError, MAX_TREE_BYTES, totalSize } from './manifest.ts';
import { findImage } from './oci-layout.ts';
import { type ArchiveTarget, type PackedEnvironment, writeArchive } from './write-archive.ts';

/** An image is a decompression bomb if its layers expand to more than both this size and this multiple of their own size. */
const BOMB_BYTES = 1024 ** 3;
const BOMB_RATIO = 100;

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

/** Merges layers into one tree. */
class Flattener {
  readonly tree = new LayeredTree();
  readonly #spool = new Spool();
  /** Where the contents with each SHA-256 start in the spool. */
  readonly #starts = new Map<string, number>();
  readonly #maxBytes: number;
  #expandedBytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  async addLayer(archive: AsyncIterable<Buffer>): Promise<void> {
    this.tree.startLayer();
    const reader = new TarReader(this.#spool, {
      onEntry: (entry, kind) => {
        if (kind === 'unreadable') throw entryError(entry.path, 'it is a sparse file, or has an unknown type');
        this.#checkSize(this.#spool.size + entry.size);
        if (kind === 'other') this.tree.add(entry.path, additionOf(entry));
      },
      onFile: ({ path, size, mode = 0 }, { start, sha256 }) => {
        this.#starts.set(sha256, start);
        this.tree.add(path, { type: 'file', size, sha256, executable: (mode & 0o111) !== 0 });
      },
    });
    const before = this.#expandedBytes;
    for await (const chunk of archive) {
      if (this.#expandedBytes === before && compressionOf(chunk) !== null) throw new Error('compressed twice');
      this.#checkSize((this.#expandedBytes += chunk.length));
      reader.write(chunk);
    }
    if (!reader.isWhole) throw new Error('cut off');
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
}

function additionOf({ type, linkpath: target = '' }: EntryData): Addition {
  if (type === 'Directory' || type === 'GNUDumpDir') return { type: 'folder' };
  if (type === 'SymbolicLink') return { type: 'link', target };
  return type === 'Link' ? { type: 'hard-link', target } : { type: 'special' };
}
