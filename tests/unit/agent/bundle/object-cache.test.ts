import { readdir, readFile, rm, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { beforeEach, describe, expect, it } from 'vitest';

import { cachedObject, type ObjectCache } from '#agent/bundle/object-cache.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Body } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const HOUR = 3_600_000;

describe('the cache of modules', () => {
  let cache: ObjectCache;
  let now = 0;

  beforeEach(async () => {
    now = Date.UTC(2026, 0, 1);
    cache = { folder: await temporaryFolder('cache'), now: () => now, maxBytes: 10 };
  });

  /** It comes with its bytes: nothing is fetched. */
  function body(text: string): Body {
    const bytes = Buffer.from(text);
    return { sha256: sha256Hex(bytes), size: bytes.length, bytes };
  }
  const hold = (text: string) => cachedObject(body(text), cache, { signal: new AbortController().signal } as Transfer);
  async function use(text: string): Promise<string> {
    using held = await hold(text);
    return held.file;
  }
  const kept = async (): Promise<string[]> => {
    const files = (await readdir(cache.folder)).map((name) => readFile(path.join(cache.folder, name), 'utf8'));
    return (await Promise.all(files)).sort();
  };

  it('is bounded, and evicts the least recently used module', async () => {
    for (const text of ['aaaa', 'bbbb', 'aaaa', 'cccc']) {
      await use(text);
      now += HOUR;
    }
    expect(await kept()).toEqual(['aaaa', 'cccc']);
  });

  it('keeps a module that is in use, even above its limit', async () => {
    for (const text of ['aaaa', 'bbbb', 'cccc']) await hold(text);
    expect(await kept()).toEqual(['aaaa', 'bbbb', 'cccc']);
  });

  it('keeps a module that was handed out during eviction', async () => {
    await use('aaaaaaaa');
    await Promise.all([use('bbbb'), hold('aaaaaaaa')]);
    expect(await kept()).toEqual(['aaaaaaaa', 'bbbb']);
  });

  it('removes partial files of a process that died', async () => {
    const half = path.join(cache.folder, `${'a'.repeat(64)}.123`);
    await writeFile(half, 'a half');
    await utimes(half, new Date(now - HOUR), new Date(now - HOUR));
    await use('aaaaaaaa');
    expect(await kept()).toEqual(['aaaaaaaa']);
  });

  it('downloads a damaged file again', async () => {
    await writeFile(await use('aaaa'), 'AAAA');
    expect(await readFile(await use('aaaa'), 'utf8')).toBe('aaaa');
  });

  it('verifies an unchanged file only once', async () => {
    const first = await hold('aaaa');
    now += HOUR;
    expect((await hold('aaaa')).snapshot).toBe(first.snapshot);
  });

  it.each([
    ['damaged', (file: string) => writeFile(file, 'AAAA')],
    ['deleted', (file: string) => rm(file)],
  ])('downloads a file again that was %s just after its check', async (_, change) => {
    await use('aaaa');
    await change(await use('aaaa'));
    expect(await readFile(await use('aaaa'), 'utf8')).toBe('aaaa');
  });
});
