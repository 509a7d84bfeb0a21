import { readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { objectFile } from '#runtime/objects/disk-reader.ts';

import { startTestGrid } from './grid-under-test.ts';

it('lost outputs leave the others downloadable, and only their shards run again', async () => {
  const grid = await startTestGrid();
  await grid.startAgent('only');
  const folder = (name: string) => path.join(grid.folder, name);
  const frames = async (name: string) => (await readdir(folder(name))).filter((file) => file.startsWith('frame'));
  // The last two are larger than what the coordinator checks before it sends.
  const command = ['sh', '-c', 'yes {index} | head -c $(({index} * 900000)) > frame{index}'];
  const flags = ['--no-workdir', '--array', '1-6', '--output', 'frame*', '--json'];
  const { id } = JSON.parse((await grid.corpgrid('run', ...flags, '--out', folder('first'), '--', ...command)).stdout) as { id: string };
  expect(await grid.corpgrid('retry', id, '--failed')).toMatchObject({ stderr: expect.stringContaining('only failed or cancelled') });

  const outputs = await grid.client.outputs(id);
  const stored = (shard: number) => objectFile(folder('data/objects'), outputs[shard]?.ref.sha256 ?? '');
  await rm(stored(1));
  await truncate(stored(2), 0);
  await truncate(stored(5), 5_000_000);
  await writeFile(stored(4), (await readFile(stored(4))).fill(0, 9_000, 9_100));

  const fetched = await grid.corpgrid('results', id, '--out', folder('second'));
  expect(fetched.stderr).toMatch(/store: shard 1 .*shard 2 .*intact ones \(2\)/);
  expect(fetched.stderr).toContain(`corpgrid retry ${id} --failed`);
  expect(fetched.code).not.toBe(0);
  expect(await frames('second')).toEqual(['frame1', 'frame4']);
  expect(JSON.parse(await readFile(folder('second/partial.json'), 'utf8'))).toMatchObject({ missing: [1, 2, 4, 5] });
  expect((await grid.corpgrid('results', id, '--out', folder('first'))).stderr).toContain('may hold the only copy');
  expect(await frames('first')).toHaveLength(6);

  const retried = await grid.corpgrid('retry', id, '--failed', '--json', '--out', folder('second'));
  expect(JSON.parse(retried.stdout), retried.stderr).toMatchObject({ state: 'done', inherited: { shards: 2 } });
  expect(await frames('second')).toHaveLength(6);
  expect(await grid.corpgrid('verify', folder('second'), '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
});
