import { readFile, truncate, writeFile } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';

import { describe, expect, it } from 'vitest';

import { realHost } from '#runtime/host.ts';
import { openDiskObjects } from '#runtime/objects/disk-objects.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import type { ByteRange } from '#runtime/objects/objects.ts';
import { DamagedObject, MAX_BUFFERED_BYTES, withVerifiedReads } from '#runtime/objects/verified-reads.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function stored(size: number) {
  const folder = await temporaryFolder('verified');
  const disk = await openDiskObjects({ folder, secret: Buffer.alloc(32), baseUrl: () => '', clock: realHost().clock, onDefect: () => {} });
  const objects = withVerifiedReads(disk, { error: () => {} });
  const bytes = Buffer.alloc(size, 'some bytes');
  const { sha256 } = await objects.put(bytes);
  const file = objectFile(folder, sha256);
  return {
    objects,
    bytes,
    sha256,
    file,
    read: async (range?: ByteRange): Promise<Buffer | null> => {
      const opened = await objects.open(sha256, range);
      return opened && buffer(opened.stream);
    },
    flipBit: async (): Promise<void> => {
      const changed = await readFile(file);
      await writeFile(file, changed.fill((changed[1] ?? 0) ^ 1, 1, 2));
    },
  };
}

describe('verified reads', () => {
  it.each([100, MAX_BUFFERED_BYTES + 1])('return an object of %i bytes until it is damaged, and again after an upload', async (size) => {
    const { objects, bytes, sha256, read, flipBit } = await stored(size);
    expect((await read())?.equals(bytes)).toBe(true);
    expect(await read({ first: 5, last: 9 })).toEqual(bytes.subarray(5, 10));
    await flipBit();
    await expect(read({ first: 0 })).rejects.toThrow(DamagedObject);
    expect([await read(), await objects.isQuarantined(sha256)]).toEqual([null, true]);
    await objects.put(bytes);
    expect((await read())?.equals(bytes)).toBe(true);
  });

  it('refuse a range of a small damaged object, and an object that was truncated to nothing', async () => {
    const { objects, bytes, file, read, flipBit } = await stored(100);
    await flipBit();
    await expect(read({ first: 50, last: 60 })).rejects.toThrow(DamagedObject);
    await objects.put(bytes);
    await truncate(file, 0);
    await expect(read()).rejects.toThrow(DamagedObject);
  });

  it('never deliver the last bytes of a large damaged object', async () => {
    const { objects, bytes, sha256, flipBit } = await stored(MAX_BUFFERED_BYTES + 1);
    await flipBit();
    let received = 0;
    const opened = await objects.open(sha256);
    await expect(opened?.stream.forEach((chunk: Buffer) => void (received += chunk.length))).rejects.toThrow(DamagedObject);
    expect(received).toBeLessThan(bytes.length);
  });
});
