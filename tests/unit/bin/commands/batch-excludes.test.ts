import { realpathSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { excludesOf } from '#bin/commands/jobs/batch-excludes.ts';
import { findDocuments } from '#sdk/client/batches/file-rows.ts';
import { Packing } from '#sdk/client/pack/packing.ts';
import { writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function filesOf(each: string, pattern: string): Promise<string[]> {
  const top = realpathSync(await temporaryFolder('exclude'));
  for (const name of ['here', 'other']) await writeFiles(top, { [`${name}/docs/a.txt`]: 'a', [`${name}/docs/private/s.txt`]: 's' });
  const folder = path.join(top, 'here');
  const packing = new Packing(folder, { exclude: await excludesOf(folder, [each], [pattern]) });
  return (await findDocuments(packing, [each])).map((file) => file.path);
}

it.each(['private', 'private/', 'private/*', 'private/s.txt', '/private', './private', 'docs/private', '*/s.txt'])(
  '--exclude %s omits the private folder',
  async (pattern) => {
    for (const each of ['docs', 'docs/**/*.txt', '../other/docs']) expect(await filesOf(each, pattern)).toEqual(['docs/a.txt']);
  },
);

it.each(['privte', 'privte/*', 'private,old', 'docs/private/t.txt', '*.tx', '*/s.text', 'private/*.tx', '**/privat/*', '!b*'])(
  '--exclude %s is refused',
  async (pattern) => {
    await expect(filesOf('docs', pattern)).rejects.toThrow('matches none');
  },
);

it.each(['private', 'private/*.txt', 'docs/private', 'priv*'])('--exclude %s may name what --each omits', async (pattern) => {
  expect(await filesOf('docs/*.txt', pattern)).toEqual(['docs/a.txt']);
});
