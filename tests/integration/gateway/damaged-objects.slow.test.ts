import { readdirSync } from 'node:fs';
import { readFile, rm, truncate, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { sha256Hex } from '#runtime/identity/digest.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';
import { followJob } from '#sdk/client/follow-job.ts';

import { call, MANY_WORDS, wordCount } from './visitors.ts';

const MODULE = path.resolve(import.meta.dirname, '../../../examples/word-count/word-count.wasm');

it('a damaged object is uploaded again by the next job that names it', async () => {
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
    stdout: expect.stringMatching(/has other bytes than promised.*damaged and has been removed: submit/) as string,
  });
  expect(await submit(), 'the damaged input is uploaded again').toMatchObject({ code: 0 });

  await truncate(path.join(stored, input), 1);
  expect(await submit(), 'half an input is uploaded again at once').toMatchObject({ code: 0 });

  await damage(path.join(module.slice(0, 2), module.slice(2)));
  expect(await submit()).toMatchObject({ code: 2, stderr: expect.stringMatching(/damaged.*\n.*fix: submit/) as string });
  expect(await submit(), 'the damaged module is uploaded again').toMatchObject({ code: 0 });
});

it('no reader passes a damaged object as good, and an export restores everything else', async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  await grid.startAgent('only');
  const { id, spec } = await wordCount(grid.client, [MANY_WORDS], 1);
  await grid.client.submit({ id, spec });
  await followJob(grid.client, id);
  const [{ ref: output }] = (await grid.client.outputs(id)) as [{ index: number; ref: ObjectRef }];
  const large = Buffer.alloc(5 * 1024 ** 2, 'a large file');
  const form = new FormData();
  form.set('purpose', 'user_data');
  form.set('file', new Blob([large]), 'large.txt');
  const file = await grid.client.addFile(form);
  expect(await grid.corpgrid('objects', 'verify')).toMatchObject({ code: 0, stdout: expect.stringMatching(/^4 objects intact/) as string });

  const data = path.join(grid.folder, 'data');
  const fileOf = (sha256: string): string => objectFile(path.join(data, 'objects'), sha256);
  for (const sha256 of [output.sha256, sha256Hex(large)]) {
    const bytes = await readFile(fileOf(sha256));
    await writeFile(fileOf(sha256), bytes.fill((bytes[0] ?? 0) ^ 1, 0, 1));
  }
  await rm(fileOf(spec.module.sha256));
  const faults = {
    objects: 1,
    damaged: expect.arrayContaining([
      { sha256: output.sha256, usedBy: [`job ${id}`] },
      { sha256: sha256Hex(large), usedBy: [`file ${file.id}`] },
    ]) as unknown,
    missing: [{ sha256: spec.module.sha256, usedBy: [`job ${id}`] }],
  };
  const verified = await grid.corpgrid('objects', 'verify', '--json');
  expect([verified.code, JSON.parse(verified.stdout)]).toMatchObject([1, faults]);
  const dump = path.join(grid.folder, 'grid.export');
  const exported = await grid.corpgrid('db', 'export', dump, '--data', data, '--json');
  expect([exported.code, JSON.parse(exported.stdout)]).toMatchObject([1, faults]);
  const imported = await grid.corpgrid('db', 'import', dump, '--data', path.join(grid.folder, 'new'), '--json');
  expect([imported.code, JSON.parse(imported.stdout)]).toMatchObject([0, { objects: 1, damaged: [] }]);

  expect(await call(grid.url, 'GET', `/api/jobs/${id}/shards/0/output`, { key: grid.adminKey })).toMatchObject({
    status: 422,
    body: { code: 'OBJECT_MISSING', message: expect.stringContaining('damaged') as string },
  });
  await expect((await grid.client.open(`/v1/files/${file.id}/content`)).arrayBuffer()).rejects.toThrow('terminated');
  expect((await grid.corpgrid('objects', 'verify')).stdout).toContain(`damaged object ${output.sha256}, used by job ${id}`);
});
