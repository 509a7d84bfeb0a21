import { randomUUID } from 'node:crypto';
import { linkSync } from 'node:fs';

import { expect, it } from 'vitest';

import { packDefinition } from '#sdk/client/pack-job.ts';
import { packTimes } from '#sdk/client/pack/pack-times.ts';
import { Packing } from '#sdk/client/pack/packing.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';

async function warningsOf(run: string, folder: string): Promise<readonly string[]> {
  const job = await packDefinition({ run }, folder, randomUUID());
  job.close();
  return job.warnings;
}

it('finds a hard link among any number of files', async () => {
  const folder = await folderWith(Object.fromEntries(Array.from({ length: 1100 }, (_, n) => [`f${1000 + n}`, ''])));
  linkSync(`${folder}/f1000`, `${folder}/.not-sent`);
  expect(await warningsOf('zip -r a.zip .', folder)).toEqual([]);
  linkSync(`${folder}/f2098`, `${folder}/same`);
  expect(await warningsOf('zip -r a.zip .', folder)).toEqual([expect.stringContaining('f2098 and same')]);
});

it.each([
  [250_000, 6, true],
  [250_001, 6, false],
  [8_000, 2_000, true],
  [8_400, 2_000, false],
])('keeps the times of %i files with paths of %i bytes, or warns', (count, length, isKept) => {
  const packing = new Packing('/');
  for (let n = 0; n < count; n++) packing.times.set(String(n).padStart(6, '0').padEnd(length, 'x'), 1);
  expect([packTimes(packing) !== undefined, packing.warnings.length]).toEqual([isKept, isKept ? 0 : 1]);
});
