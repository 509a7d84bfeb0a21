import crypto from 'node:crypto';
import { appendFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

/** Loaded with `--import`, in every thread. It appends the size of each large input of a hash function to the file in HASHED_BYTES_FILE. */

const MIN_BYTES = 1024;
const file = process.env['HASHED_BYTES_FILE'] ?? '';

function count<Owner extends object>(owner: Owner, method: keyof Owner, argument: number): void {
  const original = owner[method] as (...args: unknown[]) => unknown;
  Object.assign(owner, {
    [method](...args: unknown[]): unknown {
      const data = args[argument];
      if (ArrayBuffer.isView(data) && data.byteLength >= MIN_BYTES) appendFileSync(file, `${data.byteLength}\n`);
      return original.apply(this, args);
    },
  });
}

count(Object.getPrototypeOf(crypto.createHash('sha256')) as crypto.Hash, 'update', 0);
count(crypto, 'hash', 1);
count(crypto.subtle, 'digest', 1);
syncBuiltinESMExports();
