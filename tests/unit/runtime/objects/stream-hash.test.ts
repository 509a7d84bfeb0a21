import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { expect, it } from 'vitest';

import { HASH_BLOCK_BYTES, hashStream, md5Of, StreamHash } from '#runtime/objects/stream-hash.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

const SIZES = [3 * HASH_BLOCK_BYTES + 7, 0, 1, 100_000, HASH_BLOCK_BYTES, HASH_BLOCK_BYTES + 1, 2 * HASH_BLOCK_BYTES];

async function* inOneBuffer(bytes: Buffer) {
  const buffer = Buffer.alloc(70_001);
  for (let at = 0; at < bytes.length; at += buffer.length) yield buffer.subarray(0, bytes.copy(buffer, 0, at));
}

it('concurrent streams get their own hashes, also if they reuse their buffers', async () => {
  const all = SIZES.map((size) => seededBytes(size, size));
  const found = await Promise.all(all.map((bytes) => hashStream(inOneBuffer(bytes))));
  expect(found).toEqual(all.map((bytes) => ({ sha256: hash('sha256', bytes), size: bytes.length })));
});

it('a hash starts again after each digest', async () => {
  using stream = new StreamHash();
  for (const size of SIZES) {
    await stream.update(seededBytes(size));
    expect(await stream.digest()).toBe(hash('sha256', seededBytes(size)));
  }
});

it('an MD5 leaves its bytes usable', async () => {
  const bytes = seededBytes(100_000);
  expect(await md5Of(bytes)).toBe(hash('md5', bytes, 'base64'));
  expect(bytes).toHaveLength(100_000);
});

it('names a deleted current folder that keeps its thread from starting', () => {
  const folder = mkdtempSync(join(tmpdir(), 'corpgrid-deleted-'));
  const program = `
    const { hashStream } = await import(process.argv[1]);
    (await import('node:fs')).rmdirSync(process.argv[2]);
    await hashStream([new Uint8Array(${2 * HASH_BLOCK_BYTES})]).catch(({ code, message }) => console.log(code, message));`;
  const module = new URL('../../../../runtime/objects/stream-hash.ts', import.meta.url).href;
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', program, module, folder], { cwd: folder, encoding: 'utf8' });
  expect(output).toMatch(/^BAD_CONFIGURATION .* current folder was deleted/);
});
