import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { ReadableStream } from 'node:stream/web';
import { text } from 'node:stream/consumers';

import { describe, expect, it } from 'vitest';

import type { ShardReport } from '#contract/api/shard-reports.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { resumingOpener } from '#sdk/client/results/resume-output.ts';
import { Staging } from '#sdk/client/results/staging.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** A `!` breaks the download off. */
async function* body(...chunks: string[]) {
  for (const chunk of chunks) {
    if (chunk === '!') throw new TypeError('terminated');
    yield Buffer.from(chunk);
  }
}

describe('the output of a running job', () => {
  /** The response of a released coordinator, which ignores ranges. */
  const whole = (...chunks: string[]) => new Response(ReadableStream.from(body(...chunks)));

  it('has each byte once although its download breaks off', async () => {
    const responses = [whole('ab', 'c', '!'), whole('a', '!'), whole('ab', 'cde', '!'), whole('abcd', 'e', 'fg')];
    const open = resumingOpener(async () => responses.shift() ?? whole(), {});
    expect(await text(await open(0, 7))).toBe('abcdefg');
  });

  it('fails if its download never gets further', async () => {
    const open = resumingOpener(async () => whole('a', '!'), {});
    await expect(text(await open(0, 7))).rejects.toMatchObject({ code: 'UNREACHABLE' });
  });

  it('is fetched after the end of the job if it was withdrawn', async () => {
    let isOver = false;
    const open = resumingOpener(async () => (isOver ? whole('again') : Promise.reject(new GridError('NOT_FOUND', 'no output'))), {
      untilOver: async () => (isOver = true),
    });
    expect(await text(await open(0, 5))).toBe('again');
  });
});

describe('a staged output', () => {
  const reports = [{ shard: 0, output: { sha256: sha256Hex(Buffer.from('abc')), size: 3 } }] as ShardReport[];
  const open = async () => body('abc');
  const staged = async (staging: Staging) => (await staging.add(reports, open)).stdout[0]?.stdout ?? '';

  it.each(['file', 'results folder'])('is fetched again if the user has deleted its %s', async (what) => {
    const folder = path.join(await temporaryFolder('staging'), 'results');
    const staging = new Staging(folder);
    const first = await staged(staging);
    expect(await staged(staging)).toBe(first);
    await rm(what === 'file' ? first : folder, { recursive: true });
    expect(await readFile(await staged(staging), 'utf8')).toBe('abc');
  });

  it.each([
    ['ECONNRESET', 1],
    ['ENOSPC', 0],
  ])('that is large and ends with %s leaves %i hidden folders', async (code, count) => {
    const folder = await temporaryFolder('staging');
    const staging = new Staging(folder);
    const large = [{ shard: 0, output: { sha256: '0'.repeat(64), size: 2 ** 30 } }] as ShardReport[];
    await expect(staging.add(large, () => Promise.reject(Object.assign(new Error(code), { code })))).rejects.toThrow(code);
    await staging.remove();
    expect(await readdir(folder)).toHaveLength(count);
  });

  it('is fetched at the end if its folder could not be made earlier', async () => {
    const folder = path.join(await temporaryFolder('staging'), 'results');
    await writeFile(folder, '');
    const staging = new Staging(folder);
    await staging.addEarly(reports, open);
    await rm(folder);
    expect(await readFile(await staged(staging), 'utf8')).toBe('abc');
  });
});
