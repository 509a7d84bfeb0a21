import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';

import { hashChunk } from '../chunks/hash-chunk.ts';
import { GridError } from '../errors.ts';
import type { HashRequest } from './stream-hash.main.ts';

/** A shorter stream is hashed in one call on Node's thread pool, which cannot continue a hash. A longer one needs a worker thread. */
export const HASH_BLOCK_BYTES = 2 * 1024 ** 2;
const MAX_THREADS = Math.min(availableParallelism(), 4);
const IDLE_MS = 30_000;

type Block = Uint8Array<ArrayBuffer>;

const threads = new Set<HashThread>();
let lastId = 0;

/** Callers must not take a system error of the thread for one of their own files. */
function threadFailure(cause: NodeJS.ErrnoException): Error {
  if (cause.syscall !== 'uv_cwd') return new Error(`the hashing thread has failed: ${cause.message}`, { cause });
  return new GridError(
    'BAD_CONFIGURATION',
    'the process that hashes this file cannot start a thread, because its current folder was deleted',
    {
      fix: 'restart it in a folder that exists; for an upload, that process is the coordinator',
      cause,
    },
  );
}

class HashThread {
  /** The number of unfinished hashes. */
  users = 0;
  readonly #worker = new Worker(new URL('./stream-hash.main.ts', import.meta.url), { execArgv: [] });
  readonly #pending: PromiseWithResolvers<Block | string>[] = [];
  readonly #idle = setTimeout(() => this.users === 0 && this.#end(new Error('the hashing thread has ended')), IDLE_MS).unref();
  #failure: Error | undefined;

  constructor() {
    threads.add(this);
    this.#worker.on('error', (error: Error) => this.#end(threadFailure(error)));
    this.#worker.on('message', (reply: Block | string) => {
      this.#pending.shift()?.resolve(reply);
      if (typeof reply === 'string') this.users -= 1;
      if (this.#pending.length === 0) this.#worker.unref();
      this.#idle.refresh();
    });
  }

  static leastBusy(): HashThread {
    const [best] = [...threads].sort((a, b) => a.users - b.users);
    const thread = best === undefined || (best.users > 0 && threads.size < MAX_THREADS) ? new HashThread() : best;
    thread.users += 1;
    return thread;
  }

  call(request: HashRequest): Promise<Block | string> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const reply = Promise.withResolvers<Block | string>();
    this.#pending.push(reply);
    this.#worker.ref();
    this.#worker.postMessage(request, request.bytes === undefined ? [] : [request.bytes.buffer]);
    return reply.promise;
  }

  #end(failure: Error): void {
    this.#failure = failure;
    threads.delete(this);
    for (const reply of this.#pending.splice(0)) reply.reject(failure);
    void this.#worker.terminate();
  }
}

/** The SHA-256 of a stream, computed on another thread, so that a server's event loop only copies the bytes. Declare it with `using`. */
export class StreamHash implements Disposable {
  readonly #id = (lastId += 1);
  #thread: HashThread | undefined;
  /** It grows up to `HASH_BLOCK_BYTES`. One block is filled while the thread hashes the other. */
  #block: Block = new Uint8Array();
  #filled = 0;
  #hashing: Promise<Block> | undefined;

  /** Await each call before the next one. The caller may then reuse `bytes`. */
  async update(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      if (this.#filled === HASH_BLOCK_BYTES) await this.#sendBlock();
      const piece = bytes.subarray(at, at + HASH_BLOCK_BYTES - this.#filled);
      if (this.#filled + piece.length > this.#block.length) this.#grow(this.#filled + piece.length);
      this.#block.set(piece, this.#filled);
      this.#filled += piece.length;
      at += piece.length;
    }
  }

  /** In hex. It ends the hash; the next `update` starts another. */
  async digest(): Promise<string> {
    const thread = this.#thread;
    if (thread === undefined) {
      const bytes = this.#block.subarray(0, this.#filled);
      this.#filled = 0;
      return hashChunk(bytes);
    }
    await this.#sendBlock();
    this.#thread = undefined;
    return thread.call({ id: this.#id }) as Promise<string>;
  }

  [Symbol.dispose](): void {
    this.#thread?.call({ id: this.#id }).catch(() => {});
    this.#thread = undefined;
  }

  #grow(needed: number): void {
    const larger = Buffer.allocUnsafeSlow(Math.min(HASH_BLOCK_BYTES, Math.max(needed, 4 * this.#block.length)));
    larger.set(this.#block.subarray(0, this.#filled));
    this.#block = larger;
  }

  async #sendBlock(): Promise<void> {
    const previous = this.#hashing;
    this.#thread ??= HashThread.leastBusy();
    this.#hashing = this.#thread.call({ id: this.#id, bytes: this.#block.subarray(0, this.#filled) }) as Promise<Block>;
    // The next call reports a failure of the thread.
    this.#hashing.catch(() => {});
    this.#block = (await previous) ?? new Uint8Array();
    this.#filled = 0;
  }
}

/** Reads a stream to its end, and returns its SHA-256 and its size. @throws the signal's reason */
export async function hashStream(
  source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  signal?: AbortSignal,
): Promise<{ sha256: string; size: number }> {
  using hash = new StreamHash();
  let size = 0;
  for await (const chunk of source) {
    signal?.throwIfAborted();
    await hash.update(chunk);
    size += chunk.length;
  }
  return { sha256: await hash.digest(), size };
}

/** The MD5 that S3 takes as a checksum, in base64. Node's thread pool has no MD5. */
export async function md5Of(bytes: Uint8Array): Promise<string> {
  const id = (lastId += 1);
  const thread = HashThread.leastBusy();
  const [, digest] = await Promise.all([thread.call({ id, algorithm: 'md5', bytes: new Uint8Array(bytes) }), thread.call({ id })]);
  return Buffer.from(digest as string, 'hex').toString('base64');
}
