import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { COMPARED, ROOT, TESTED, valueOf } from '#tests/support/thresholds/table.ts';

it('the table of thresholds names constants that exist, and only lowers them', () => {
  for (const [file, constant, , , lowered = 0] of [...COMPARED, ...TESTED])
    expect(valueOf(file, constant), constant).toBeGreaterThan(lowered);
});

it('the table of thresholds names tests that exist', () => {
  const missing = TESTED.map((row) => row[3].split(' › ')).filter(
    ([file = '', title]) => title === undefined || !readFileSync(path.join(ROOT, file), 'utf8').includes(title),
  );
  expect(missing).toEqual([]);
});
