import { readdirSync } from 'node:fs';
import { readFile, truncate, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';

const MODULE = path.resolve(import.meta.dirname, '../../../examples/word-count/word-count.wasm');

it('what the disk had damaged was never uploaded again: every job that named it failed, for ever', async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  await grid.startAgent('only');
  const [job, stored] = [path.join(grid.folder, 'job.yaml'), path.join(grid.folder, 'data', 'objects', 'sha256')];
  await writeFile(path.join(grid.folder, 'text.md'), 'one two three');
  const shards = '{ files: { root: ., include: [text.md] } }';
  await writeFile(
    job,
    `version: 1\nname: words\nmodule: ${MODULE}\nargs: [count]\nshards: ${shards}\nlimits: { memoryMiB: 256 }\nquorum: 1\nmaxFailures: 1\n`,
  );
  const submit = (): ReturnType<typeof grid.corpgrid> => grid.corpgrid('submit', job);
  expect(await submit()).toMatchObject({ code: 0 });

  const module = sha256Hex(await readFile(MODULE));
  const files = readdirSync(stored, { recursive: true, encoding: 'utf8' }).filter((name) => name.length > 60);
  const input = files.find((name) => name.replace(path.sep, '') !== module) ?? '';
  const damage = async (name: string): Promise<void> => {
    const bytes = await readFile(path.join(stored, name));
    bytes[0] = (bytes[0] ?? 0) ^ 1;
    await writeFile(path.join(stored, name), bytes);
  };
  expect(files).toHaveLength(2);

  await damage(input);
  expect(await submit()).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/has other bytes than promised.*damaged and is removed: submit/) as string,
  });
  expect(await submit(), 'the damaged input is uploaded again').toMatchObject({ code: 0 });

  await truncate(path.join(stored, input), 1);
  expect(await submit(), 'half an input is uploaded again at once').toMatchObject({ code: 0 });

  await damage(path.join(module.slice(0, 2), module.slice(2)));
  expect(await submit()).toMatchObject({ code: 2, stderr: expect.stringMatching(/damaged.*\n.*fix: submit/) as string });
  expect(await submit(), 'the damaged module is uploaded again').toMatchObject({ code: 0 });
});
