import { expect, it } from 'vitest';

import { TurnWidth } from '#runtime/objects/turn-width.ts';

const STEP_MS = 250;
const DOWNLOADS = 20;
const BUFFER_BYTES = 5e6;

/** The width at each step. Downloads fill their socket buffers during their turn, and all buffers that hold data share the link. */
function widthsOver(seconds: number, bytesPerSecondAt: (second: number) => number): number[] {
  const width = new TurnWidth(0);
  const buffers = Array.from({ length: DOWNLOADS }, () => 0);
  let [sentBytes, firstBytes] = [0, 0];
  return Array.from({ length: (seconds * 1000) / STEP_MS }, (_, step) => {
    const now = (step + 1) * STEP_MS;
    const flows = buffers.filter((bytes, n) => bytes > 0 || n < width.value).length;
    const share = (bytesPerSecondAt(now / 1000) * STEP_MS) / 1000 / flows;
    firstBytes += share;
    for (const [n, bytes] of buffers.entries()) {
      if (n < width.value) sentBytes += BUFFER_BYTES - bytes + share;
      buffers[n] = n < width.value ? BUFFER_BYTES : Math.max(0, bytes - share);
    }
    width.observe({ now, sentBytes, firstBytes, downloads: DOWNLOADS });
    return width.value;
  });
}

it.each([15, 25, 60])('returns to one download on a full link after nothing was delivered for %i s', (stall) => {
  const widths = widthsOver(stall + 120, (second) => (second > 2 && second < 2 + stall ? 0 : 20e6));
  expect(Math.max(...widths)).toBeGreaterThan(4);
  // The second download is a trial.
  expect(Math.max(...widths.slice(-60_000 / STEP_MS))).toBe(2);
});

it.each([10, 20, 100])('recovers on a link of %i MB/s, whichever phase of a trial the stall ends in', (speed) => {
  for (let stall = 1; stall <= 90; stall++) {
    const widths = widthsOver(stall + 180, (second) => (second > 2 && second < 2 + stall ? 0 : speed * 1e6));
    expect(Math.max(...widths.slice(-90_000 / STEP_MS)), `after a stall of ${stall} s`).toBe(2);
  }
});

/** The width at each step, if each download has a link of its own, and its socket takes data in bursts. */
function widthsOfSlowLinks(bytesPerSecond: number, burstBytes: number, downloadsAt: (second: number) => number): number[] {
  const width = new TurnWidth(0);
  const free = Array.from({ length: DOWNLOADS }, () => BUFFER_BYTES);
  let [sentBytes, firstBytes] = [0, 0];
  return Array.from({ length: 60_000 / STEP_MS }, (_, step) => {
    const now = (step + 1) * STEP_MS;
    for (const [n, before] of free.entries()) {
      const bytes = Math.min(BUFFER_BYTES, before + (bytesPerSecond * STEP_MS) / 1000);
      const taken = n < width.value ? bytes - (bytes % burstBytes) : 0;
      [free[n], sentBytes] = [bytes - taken, sentBytes + taken];
      if (n === 0) firstBytes += taken;
    }
    width.observe({ now, sentBytes, firstBytes, downloads: downloadsAt(now / 1000) });
    return width.value;
  });
}

it.each([1.1e6, 1.3e6, 1.5e6, 1.7e6])('lets all machines with slow links run, though their sockets take %i bytes at once', (burst) => {
  expect(widthsOfSlowLinks(2e6, burst, () => DOWNLOADS)).toContain(DOWNLOADS);
});

it('tries a larger width as soon as a download is the first to wait', () => {
  const widths = widthsOfSlowLinks(20e6, 1e5, (second) => (second < 10 ? 2 : 3));
  expect([widths[9_000 / STEP_MS], widths[11_000 / STEP_MS]]).toEqual([2, 3]);
});
