import { closeSync, fstatSync, openSync, readSync } from 'node:fs';

import { sha256Hex } from '../identity/digest.ts';

/** The start of an ELF file has its build id and the sizes of its segments. */
const HEAD_BYTES = 64 * 1024;

/** Tells two builds of a program apart, without reading all of it. It is easy to forge. @throws if the file cannot be read */
export function programDigest(file: string): string {
  const descriptor = openSync(file, 'r');
  try {
    const head = Buffer.alloc(HEAD_BYTES);
    const size = readSync(descriptor, head);
    return `${fstatSync(descriptor).size}-${sha256Hex(head.subarray(0, size)).slice(0, 12)}`;
  } finally {
    closeSync(descriptor);
  }
}
