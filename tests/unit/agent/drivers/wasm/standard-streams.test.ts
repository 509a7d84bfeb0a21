import { closeSync, openSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { fileSource } from '#agent/drivers/wasm/standard-streams.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function withFile<T>(content: Buffer, flags: string, use: (descriptor: number, file: string) => T): Promise<T> {
  const file = path.join(await temporaryFolder('streams'), 'file');
  writeFileSync(file, content);
  const descriptor = openSync(file, flags);
  try {
    return use(descriptor, file);
  } finally {
    closeSync(descriptor);
  }
}

function pattern(length: number): Buffer {
  return Buffer.from(Uint8Array.from({ length }, (_, i) => (i * 31) >> 3));
}

describe('fileSource', () => {
  it('continues where it stopped, and reads short only at the end', async () => {
    const content = pattern(100_000);
    const parts = await withFile(content, 'r', (descriptor) => {
      const source = fileSource(descriptor);
      return [70_000, 0, 20_000, 20_000, 5].map((length) => {
        const into = new Uint8Array(length);
        return Buffer.from(into.subarray(0, source.read(into)));
      });
    });
    expect(parts.map((part) => part.length)).toEqual([70_000, 0, 20_000, 10_000, 0]);
    expect(Buffer.concat(parts).equals(content)).toBe(true);
  });
});
