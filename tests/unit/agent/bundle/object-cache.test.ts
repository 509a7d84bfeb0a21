import { utimesSync } from 'node:fs';
import { readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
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
  const use = (text: string): Promise<string> => cachedObject(body(text), cache, { signal: new AbortController().signal } as Transfer);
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

  it('keeps a module that may be about to be opened, even above its limit', async () => {
    for (const text of ['aaaa', 'bbbb', 'cccc']) await use(text);
    expect(await kept()).toEqual(['aaaa', 'bbbb', 'cccc']);
  });

  it('keeps a module that was handed out during eviction', async () => {
    const old = await use('aaaaaaaa');
    now += HOUR;
    let asked = 0;
    const clock = (): number => {
      // The second use falls between the scan of the files and their deletion.
      if (++asked === 2) utimesSync(old, new Date(now), new Date(now));
      return now;
    };
    await cachedObject(body('bbbb'), { ...cache, now: clock }, {} as Transfer);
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

  it('checks a file once a second', async () => {
    const file = await use('aaaa');
    await use('aaaa');
    const checkedAt = now;
    now += 999;
    await use('aaaa');
    expect((await stat(file)).mtimeMs).toBe(checkedAt);
    now += 1;
    await use('aaaa');
    expect((await stat(file)).mtimeMs).toBe(now);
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
