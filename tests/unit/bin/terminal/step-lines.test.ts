import { expect, it } from 'vitest';

import { createStepLines } from '#bin/terminal/step-lines.ts';

function terminal(isTTY: boolean) {
  const written: string[] = [];
  const clock = { now: 0 };
  const stream = { isTTY, columns: 12, rows: 24, write: (text: string | Uint8Array) => written.push(String(text)) > 0 };
  return { written, clock, lines: createStepLines(2, stream, () => clock.now) };
}

it('rewrites one row for each step on a terminal', () => {
  const { written, lines } = terminal(true);
  lines.update(0, 'a: running', 'running');
  lines.update(0, 'a: running', 'running');
  lines.update(1, 'b: waits for a', 'queued');
  lines.clear();
  expect(written).toEqual([
    '\x1b[?7la: running\n\n\x1b[?7h',
    '\x1b[2A\r\x1b[J\x1b[?7la: running\nb: waits fo\n\x1b[?7h',
    '\x1b[2A\r\x1b[J',
  ]);
});

it('without a terminal writes each new stage at once, and other changes every few seconds', () => {
  const { written, clock, lines } = terminal(false);
  lines.update(0, 'a: 0 of 3', 'running');
  lines.update(0, 'a: 1 of 3', 'running');
  clock.now = 5_000;
  lines.update(0, 'a: 2 of 3', 'running');
  lines.update(0, 'a: done', 'done');
  expect(written).toEqual(['a: 0 of 3\n', 'a: 2 of 3\n', 'a: done\n']);
});
