import { existsSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { beginIn } from '#bin/commands/coordinator/start-folder.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a failed start removes only what it created', async () => {
  const root = await temporaryFolder('start');
  const folder = await beginIn(path.join(root, 'a/b'));
  await mkdir(path.join(root, 'a/b/keys'));
  await writeFile(path.join(root, 'a/mine'), '');
  await folder.discard();
  expect(await readdir(path.join(root, 'a'))).toEqual(['mine']);

  const present = await beginIn(path.join(root, 'a'));
  const shared = await beginIn(path.join(root, 'a'));
  await writeFile(path.join(root, 'a/left'), '');
  await present.discard();
  await shared.keep();
  expect(await readdir(path.join(root, 'a'))).toEqual(['left', 'mine']);
});

it('a concurrent start is refused, and succeeds once the first is done', async () => {
  const folder = path.join(await temporaryFolder('start'), 'data');
  const first = await beginIn(folder);
  await expect(beginIn(folder)).rejects.toMatchObject({ code: 'CONFLICT', path: '--data', message: expect.stringContaining(folder) });
  await writeFile(path.join(folder, 'half'), '');
  await expect(beginIn(folder), 'it may still go').rejects.toMatchObject({ code: 'CONFLICT' });
  await first.keep();
  await first.discard();
  expect(existsSync(folder), 'what was kept stays').toBe(true);
  await (await beginIn(folder)).keep();
  expect(await readdir(folder)).toEqual(['half']);
});
