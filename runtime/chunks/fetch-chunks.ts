import { type Chunk, ChunkError, type ChunkList, type Chunks } from './chunk-list.ts';
import { hashChunk } from './hash-chunk.ts';

/**
 * Puts an object together from the nearest source of each chunk. The coordinator uses this for an upload, an agent for inputs,
 * environments and models, and a client for results. An agent downloads the saved files of a session whole, without it.
 */

/** Neighbouring chunks are read as one range, also across a gap of this size, which is the padding of a tensor. */
const MAX_GAP_BYTES = 256;
const MAX_RUN_CHUNKS = 4096;
/** The chunks that are read and hashed while the caller handles an earlier one. */
const READ_AHEAD = 3;
/** After this many failures in a row, a copy is no longer asked, and the origin counts as damaged. */
const MAX_FAILURES = 3;

type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface ChunkSource {
  /**
   * Yields the bytes from `start` up to, but not including, `end`, and may reuse its buffers. It may end early, which is no failure after
   * at least one whole chunk. It detects its own stalls. `signal` aborts when the rest is not needed.
   */
  read(start: number, end: number, signal: AbortSignal): Bytes;
  /** The chunk's position in this source, or null. Absent if the source has the whole object. */
  readonly locate?: (chunk: Chunk) => number | null;
  /** The maximum size of one `read`, unless a single chunk is larger. The source may change it between reads. */
  readonly maxBytes?: number;
  /** The source's chunks are not hashed. Only for the grid's store, and only if the caller checks the hash of the whole object. */
  readonly isTrusted?: boolean;
  /** Gets a ChunkError for wrong or missing bytes, and otherwise what `read` has thrown. */
  readonly onFailure?: (error: unknown) => void;
}

export interface ChunkSources {
  /** Has all chunks. An error of its `read` is final, so it repeats failed requests by itself. */
  readonly origin: Omit<ChunkSource, 'locate'>;
  /**
   * Earlier versions, partial downloads and peers, the best first. It is called before each range; failures are counted per source object.
   */
  readonly copies?: () => readonly ChunkSource[] | Promise<readonly ChunkSource[]>;
  readonly signal?: AbortSignal | undefined;
}

export interface FetchedChunk {
  readonly chunk: Chunk;
  /** This buffer is never reused, so the caller may keep it. */
  readonly bytes: Buffer;
  readonly source: ChunkSource;
}

/** Chunks that one source has next to each other, each with its position there. */
interface Run {
  readonly source: ChunkSource;
  readonly parts: readonly { readonly chunk: Chunk; readonly at: number }[];
  readonly start: number;
  readonly end: number;
}

interface Failure {
  readonly error: unknown;
}

/** The chunks of the object with this list, as a source for other objects. `file` may be a start of that object, or damaged. */
export function copyOf(list: ChunkList, file: { readonly size: number; read(start: number, end: number): Bytes }): ChunkSource {
  return {
    read: (start, end) => file.read(start, end),
    locate(chunk) {
      const at = list.offsetOf(chunk);
      return at !== null && at + chunk.size <= file.size ? at : null;
    },
  };
}

/**
 * Yields each chunk once and in order, verified unless its source is trusted. A chunk that a copy fails to deliver comes from the next
 * source. Memory use is a few chunks.
 *
 * @throws ChunkError if the origin keeps sending wrong or too few bytes; what the origin throws; the reason of the signal
 */
export async function* fetchChunks(chunks: Chunks, { origin, copies, signal }: ChunkSources): AsyncGenerator<FetchedChunk> {
  const failures = new WeakMap<ChunkSource, number>();
  /** The copies that have failed to deliver the next chunk. */
  const failedHere = new Set<ChunkSource>();
  for (let next = 0; next < chunks.length;) {
    const usable = ((await copies?.()) ?? []).filter((copy) => (failures.get(copy) ?? 0) < MAX_FAILURES);
    signal?.throwIfAborted();
    const run = planRun(chunks, next, { origin, copies: usable, failedHere });
    const { source } = run;
    for await (const result of readVerified(run, signal)) {
      signal?.throwIfAborted();
      if ('error' in result) {
        const count = (failures.get(source) ?? 0) + 1;
        failures.set(source, count);
        source.onFailure?.(result.error);
        if (source !== origin) failedHere.add(source);
        else if (count === MAX_FAILURES || !(result.error instanceof ChunkError)) throw result.error;
        break;
      }
      failures.delete(source);
      failedHere.clear();
      next += 1;
      yield result;
    }
  }
}

/** The bytes from `start` up to, but not including, `end`. The chunks at both ends are fetched whole. @throws as `fetchChunks` */
export async function* fetchSpan(list: ChunkList, start: number, end: number, sources: ChunkSources): AsyncGenerator<Uint8Array> {
  for await (const { chunk, bytes } of fetchChunks(list.covering(start, end), sources)) {
    yield bytes.subarray(Math.max(0, start - chunk.offset), end - chunk.offset);
  }
}

interface Candidates {
  readonly origin: ChunkSource;
  readonly copies: readonly ChunkSource[];
  readonly failedHere: ReadonlySet<ChunkSource>;
}

/** The longest run that begins with the chunk `first`. */
function planRun(chunks: Chunks, first: number, { origin, copies, failedHere }: Candidates): Run {
  function bestFor(chunk: Chunk, isFirst: boolean): readonly [ChunkSource, number] {
    for (const copy of copies) {
      if (isFirst && failedHere.has(copy)) continue;
      const at = copy.locate === undefined ? chunk.offset : copy.locate(chunk);
      if (at !== null) return [copy, at];
    }
    return [origin, chunk.offset];
  }
  const parts: { chunk: Chunk; at: number }[] = [];
  let source = origin;
  let start = 0;
  let end = 0;
  for (let chunk = chunks.at(first); chunk !== undefined && parts.length < MAX_RUN_CHUNKS; chunk = chunks.at(first + parts.length)) {
    const [best, at] = bestFor(chunk, parts.length === 0);
    if (parts.length === 0) {
      source = best;
      start = at;
    } else if (best !== source || at < end || at > end + MAX_GAP_BYTES || at + chunk.size - start > (source.maxBytes ?? Infinity)) break;
    parts.push({ chunk, at });
    end = at + chunk.size;
  }
  return { source, parts, start, end };
}

/** Yields a failure instead of throwing it, so that the caller cannot mistake an error of its own consumer for one of the source. */
async function* readVerified(run: Run, signal: AbortSignal | undefined): AsyncGenerator<FetchedChunk | Failure> {
  const ended = new AbortController();
  const received = readUnverified(run, signal === undefined ? ended.signal : AbortSignal.any([signal, ended.signal]));
  async function verifyNext(): Promise<FetchedChunk | Failure | null> {
    try {
      const next = await received.next();
      if (next.done === true) return null;
      const { chunk, bytes } = next.value;
      if (run.source.isTrusted === true || (await hashChunk(bytes)) === chunk.sha256) return next.value;
      return { error: new ChunkError(`the range at byte ${chunk.offset} does not match its hash`) };
    } catch (error) {
      return { error };
    }
  }
  const ahead = Array.from({ length: READ_AHEAD }, verifyNext);
  try {
    for (let delivered = 0; ; delivered++) {
      ahead.push(verifyNext());
      const result = await ahead.shift();
      // The source is read to its end, which keeps its connection open. A failure after the last chunk is of no interest.
      if (delivered === run.parts.length) return;
      if (result) yield result;
      else if (delivered === 0) yield { error: new ChunkError(`the range at byte ${run.parts[0]?.chunk.offset} is incomplete`) };
      if (!result || 'error' in result) return;
    }
  } finally {
    ended.abort();
    // Not awaited: it queues behind the reads that are ahead, which a stalled source ends late.
    void received.return(undefined).catch(() => {});
  }
}

/** Reads the run's range from its source, and yields its chunks unverified. */
async function* readUnverified({ source, parts, start, end }: Run, signal: AbortSignal): AsyncGenerator<FetchedChunk, undefined> {
  let index = 0;
  let position = start;
  let bytes: Buffer | undefined;
  for await (const piece of source.read(start, end, signal)) {
    const pieceEnd = position + piece.length;
    for (let part = parts[index]; part !== undefined && part.at < pieceEnd; part = parts[++index]) {
      const { chunk, at } = part;
      bytes ??= Buffer.allocUnsafe(chunk.size);
      bytes.set(piece.subarray(Math.max(0, at - position), at + chunk.size - position), Math.max(0, position - at));
      if (at + chunk.size > pieceEnd) break;
      yield { chunk, bytes, source };
      bytes = undefined;
    }
    position = pieceEnd;
    if (position > end || signal.aborted) break;
  }
  return undefined;
}
