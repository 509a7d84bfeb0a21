import { type Readable, Transform } from 'node:stream';
import { addAbortListener } from 'node:events';

import type { BulkChannel, Pace } from './bulk-work.ts';
import { PageEviction } from './page-cache.ts';

/**
 * Throttles transfers and disk work by a `Pace`, a speed rule; without one they run at full speed. An abort of the signal ends each wait.
 */
export interface Paced {
  readonly pace?: Pace | undefined;
  readonly signal: AbortSignal;
}

type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Passes bytes on at the channel's rate. */
export async function* throttled({ pace, signal }: Paced, channel: BulkChannel, source: Bytes): AsyncGenerator<Uint8Array> {
  if (pace === undefined) return yield* source;
  for await (const chunk of source) {
    for (let at = 0; at < chunk.length;) yield chunk.subarray(at, (at += await pace.bulk.take(pace, channel, chunk.length - at, signal)));
  }
}

/** One direction of a job's connection, within the machine's bandwidth. As with `pipe`, the caller handles a failure of `source`. */
export function throttledStream(paced: Paced, channel: BulkChannel, source: Readable): Readable {
  const bulk = paced.pace?.bulk;
  if (bulk === undefined) return source;
  async function pass(chunk: Uint8Array): Promise<void> {
    for await (const piece of throttled(paced, channel, [chunk])) stream.push(piece);
  }
  const stream: Transform = new Transform({
    transform: (chunk: Uint8Array, _encoding, done) =>
      bulk.bandwidth === Infinity ? done(null, chunk) : void pass(chunk).then(() => done(), done),
  });
  return source.pipe(stream.on('error', () => undefined));
}

/**
 * Runs a transfer while it is allowed. When it has to wait, the signal of `run` aborts, and `run` is called again afterwards. A waiting
 * transfer therefore has no connection and no timeout.
 */
export async function* interruptible<T>(
  { pace, signal }: Paced,
  channel: BulkChannel,
  run: (signal: AbortSignal) => AsyncIterable<T>,
): AsyncGenerator<T> {
  if (pace === undefined) return yield* run(signal);
  using operation = pace.bulk.begin(pace, channel);
  for (;;) {
    await pace.bulk.untilAllowed(pace, signal);
    const interrupted = (operation.interruption = new AbortController()).signal;
    try {
      return yield* run(AbortSignal.any([signal, interrupted]));
    } catch (error) {
      if (signal.aborted || !interrupted.aborted) throw error;
    }
  }
}

/** Throttles bytes that are hashed or copied on this machine. @param files the files to keep out of the page cache */
export async function* throttledDiskWork(paced: Paced | undefined, source: Bytes, files: string[]): AsyncGenerator<Uint8Array> {
  if (paced?.pace === undefined) return yield* source;
  const { pace, signal } = paced;
  using _operation = pace.bulk.begin(pace, 'disk');
  for await (const piece of throttled(paced, 'disk', withPageEviction(paced, source, files))) {
    await pace.bulk.untilAllowed(pace, signal);
    yield piece;
  }
}

/** The result of another attempt's work, which may wait for the user. Null if that fails, or when this attempt is stopped. */
export async function sharedResult<T>(work: Promise<T>, signal: AbortSignal): Promise<T | null> {
  const stopped = Promise.withResolvers<null>();
  using _listener = addAbortListener(signal, () => stopped.resolve(null));
  return await Promise.race([work, stopped.promise]).catch(() => null);
}

/** Keeps these files out of the page cache. Undefined except on a Linux machine whose agent yields to a user. */
export function evictionOf(pace: Pace | undefined, files: string[]): PageEviction | undefined {
  return pace?.bulk.isWatched === true && process.platform === 'linux' ? new PageEviction(files) : undefined;
}

/** Passes on bytes that are read from or written to these files, and keeps the files out of the page cache. */
export async function* withPageEviction({ pace }: Paced, source: Bytes, files: string[]): AsyncGenerator<Uint8Array> {
  await using eviction = evictionOf(pace, files);
  for await (const chunk of source) {
    yield chunk;
    await eviction?.countBytes(chunk.length);
  }
}
