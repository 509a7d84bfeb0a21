import { expect, it } from 'vitest';

import { TurnWidth } from '#runtime/objects/turn-width.ts';

const STEP_MS = 250;
const DOWNLOADS = 20;
const BUFFER_BYTES = 5e6;

/** The width at each step. Downloads fill their socket buffers during their turn, and all buffers that hold data share the link. */
function widthsOver(seconds: number, bytesPerSecondAt: (second: number) => number): number[] {
  const width = new TurnWidth(0);
  const buffers = Array.from({ length: DOWNLOADS }, () => 0);
  let sentBytes = 0;
  return Array.from({ length: (seconds * 1000) / STEP_MS }, (_, step) => {
    const now = (step + 1) * STEP_MS;
    const flows = buffers.filter((bytes, n) => bytes > 0 || n < width.value).length;
    const share = (bytesPerSecondAt(now / 1000) * STEP_MS) / 1000 / flows;
    for (const [n, bytes] of buffers.entries()) {
      if (n < width.value) sentBytes += BUFFER_BYTES - bytes + share;
      buffers[n] = n < width.value ? BUFFER_BYTES : Math.max(0, bytes - share);
    }
    width.observe({ now, sentBytes, downloads: DOWNLOADS });
    return width.value;
  });
}

it.each([15, 25, 60])('returns to one download on a full link after nothing was delivered for %i s', (stall) => {
  const widths = widthsOver(stall + 120, (second) => (second > 2 && second < 2 + stall ? 0 : 20e6));
  expect(Math.max(...widths)).toBeGreaterThan(4);
  // The second download is a trial.
  expect(Math.max(...widths.slice(-60_000 / STEP_MS))).toBe(2);
});
