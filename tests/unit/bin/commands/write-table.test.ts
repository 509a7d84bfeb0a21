import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';

import { expect, it } from 'vitest';

import { saveTable } from '#bin/commands/jobs/write-table.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('loses none of the tables that are saved under one name at the same time', async () => {
  const folder = await temporaryFolder('table');
  const texts = ['a', 'b', 'c', 'd'];
  const { signal } = new AbortController();
  await Promise.all(
    texts.map((text) => saveTable(path.join(folder, 't.csv'), Readable.from([Buffer.from(text)]), signal, { contents: new Set([text]) })),
  );
  const saved = globSync('**/t.csv', { cwd: folder }).map((file) => readFileSync(path.join(folder, file), 'utf8'));
  expect(saved.toSorted()).toEqual(texts);
  expect(globSync('.*', { cwd: folder })).toEqual([]);
});
