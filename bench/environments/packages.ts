import { createHash } from 'node:crypto';

import type { TreeFiles } from '#tests/support/environments.ts';

/** Generated packages. Like those of a Python environment, most files are small and most bytes are in a few libraries. */

export const PACKAGE_BYTES = 3_000_000;
const MODULES = 100;
const MODULE_BYTES = 8_000;

/** Hexadecimal digits, which compress to about half. The same seed gives the same contents. */
function contentsOf(seed: string, size: number): Buffer {
  return Buffer.from(
    createHash('shake128', { outputLength: size / 2 })
      .update(seed)
      .digest('hex'),
  );
}

/** The files of one package of PACKAGE_BYTES. Another version shares no file with it. */
export function packageFiles(number: number, version: number): TreeFiles {
  const sizes = new Map(Array.from({ length: MODULES }, (_, n) => [`part-${n % 10}/module-${n}.py`, MODULE_BYTES]));
  sizes.set('native.so', PACKAGE_BYTES - MODULES * MODULE_BYTES);
  return Object.fromEntries(
    Array.from(sizes, ([name, size]) => [`lib/package-${number}/${name}`, contentsOf(`${number} ${version} ${name}`, size)]),
  );
}
