import { randomUUID } from 'node:crypto';

import { expect, it } from 'vitest';

import { packDefinition } from '#sdk/client/pack-job.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';

async function warningsOf(run: string | string[]): Promise<readonly string[]> {
  const folder = await folderWith({ 'job.py': 'from os.path import join\nprint(hostname)\n', 'job.sh': '# Names\nls | sort\n' });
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
