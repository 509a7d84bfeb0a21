import { createHash, type Hash } from 'node:crypto';
import { parentPort } from 'node:worker_threads';

/** The thread of `StreamHash`. It answers each request, in order: with its bytes, or with the digest if it has none. */

export interface HashRequest {
  readonly id: number;
  /** In the first request of a hash. Default: SHA-256. */
  readonly algorithm?: 'md5';
  readonly bytes?: Uint8Array<ArrayBuffer>;
}

const hashes = new Map<number, Hash>();

parentPort?.on('message', ({ id, algorithm, bytes }: HashRequest) => {
  const hash = hashes.get(id) ?? createHash(algorithm ?? 'sha256');
  if (bytes === undefined) {
    hashes.delete(id);
    parentPort?.postMessage(hash.digest('hex'));
  } else {
    hashes.set(id, hash.update(bytes));
    parentPort?.postMessage(bytes, [bytes.buffer]);
  }
});
