import { hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';

import { expect, it, onTestFinished } from 'vitest';

import { objectBytes } from '#agent/bundle/fetch-object.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { TIMERS } from '#sdk/client/grid-client.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

const SIZE = 100_000;

/** A machine that has the attempts for these files of one pack. */
async function withAttempts(files: number[]) {
  const pack = seededBytes(20 * SIZE);
  const ranges: string[] = [];
  const server = createServer(({ headers: { range = '' } }, response) => {
    const [first = 0, last = 0] = range.slice('bytes='.length).split('-').map(Number);
    ranges.push(`${first / SIZE} to ${(last + 1) / SIZE}`);
    response.writeHead(206, { 'content-range': `bytes ${first}-${last}/${pack.length}` }).end(pack.subarray(first, last + 1));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const bodies = files.map((n) => ({
    sha256: hash('sha256', pack.subarray(n * SIZE, (n + 1) * SIZE)),
    size: SIZE,
    get: { method: 'GET' as const, url: '/pack', headers: { range: `bytes=${n * SIZE}-${(n + 1) * SIZE - 1}` } },
  }));
  const transfer = { ...TIMERS, gridUrl: `http://127.0.0.1:${server.address().port}`, random: () => 0, otherInputs: () => bodies };
  const fetchSize = async (n: number, signal = new AbortController().signal) =>
    (await joinChunks(objectBytes(bodies[n], { ...transfer, signal }))).length;
  return { pack, ranges, fetchSize };
}

it('neighbouring inputs share requests of up to 1 MiB, without the files of other machines', async () => {
  const files = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 15];
  const { ranges, fetchSize } = await withAttempts(files);
  expect(await Promise.all(files.map((_, n) => fetchSize(n)))).toEqual(files.map(() => SIZE));
  expect(ranges.sort()).toEqual(['0 to 10', '10 to 12', '15 to 16']);
});

it('an attempt fetches its own input if the one that requested it is stopped', async () => {
  const { ranges, fetchSize } = await withAttempts([0, 1]);
  const stop = new AbortController();
  const both = Promise.allSettled([fetchSize(0, stop.signal), fetchSize(1)]);
  stop.abort();
  expect(await both).toMatchObject([{ status: 'rejected' }, { value: SIZE }]);
  expect(ranges).toContain('1 to 2');
});

it('damage in a shared request fails only the attempt whose input it is in', async () => {
  const { pack, fetchSize } = await withAttempts([0, 1, 2]);
  pack[SIZE] ^= 1;
  const outcomes = await Promise.allSettled([0, 1, 2].map((n) => fetchSize(n)));
  expect(outcomes).toMatchObject([{ value: SIZE }, { reason: { failure: { code: 'damaged-object' } } }, { value: SIZE }]);
});
