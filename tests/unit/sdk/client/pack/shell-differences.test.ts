import { randomUUID } from 'node:crypto';
import { linkSync } from 'node:fs';

import { expect, it } from 'vitest';

import { packDefinition } from '#sdk/client/pack-job.ts';
import { packTimes } from '#sdk/client/pack/pack-times.ts';
import { Packing } from '#sdk/client/pack/packing.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';

async function warningsOf(run: string | string[], given?: string): Promise<readonly string[]> {
  const folder = given ?? (await folderWith({ 'job.py': 'from os.path import join\nprint(hostname)\n', 'job.sh': '# Names\nls | sort\n' }));
  const job = await packDefinition({ run }, folder, randomUUID(), { variables: { LANG: 'en_US.UTF-8' } });
  job.close();
  return job.warnings;
}

it.each([[['sort', 'job.py']], [['sh', '-c', 'ls | /usr/bin/sort']], ['ls | timeout 5 xargs -r sort'], [['sh', 'job.sh']]])(
  'warns that %j sorts in another locale',
  async (run) => {
    expect(await warningsOf(run)).toEqual([expect.stringContaining('sort orders text differently')]);
  },
);

it.each([[['samtools', 'sort', 'a.bam']], [['sqlite3', 'db', 'select * from a join b']], [['python3', 'job.py']], ['echo hostname']])(
  'does not take a word of %j for a program',
  async (run) => {
    expect(await warningsOf(run)).toEqual([]);
  },
);

it.each<[string | string[], number]>([
  ['tar czf a.tgz job.py', 1],
  [['tar', '-cf', 'a.tar', 'job.py'], 1],
  ['find . -user root', 1],
  [['tar', '-cf', 'a.tar', '--owner=0', 'job.py'], 0],
  ['tar xf archive.tar -C src; wc -c job.py', 0],
  ['tar --owner=0 -cf docs.tar docs && true', 0],
  ['echo tar czf a', 0],
])('knows whether %j depends on the owners of files', async (run, count) => {
  expect(await warningsOf(run)).toHaveLength(count);
});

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
