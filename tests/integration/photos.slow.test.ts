import { execFile } from 'node:child_process';
import { mkdir, readdir, readFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { expect, it, onTestFinished } from 'vitest';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

const CONVERT = '/usr/bin/convert';
const RESIZE = ['-resize', '50%', '-quality', '85'];
const NAMES = Array.from({ length: 500 }, (_, n) => `photo ${n}.jpg`);

it('ImageMagick converts 500 JPEG files on two agents, with the bytes of the local run', { timeout: 900_000 }, async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  const devices = [await grid.startAgent('one'), await grid.startAgent('two')].map(({ device }) => device);
  await untilPresent(grid, devices);
  const { folder, corpgrid } = await userFolder(grid);
  const convert = (...args: string[]) => promisify(execFile)(CONVERT, args, { cwd: folder, env: { MAGICK_THREAD_LIMIT: '1' } });
  const hashesIn = (where: string) => mapBounded(NAMES, 8, async (name) => sha256Hex(await readFile(path.join(folder, where, name))));
  for (const name of ['photos', 'local']) await mkdir(path.join(folder, name));
  await convert('-seed', '1', '-size', '1600x1200', 'plasma:', 'scene.mpc');
  // From thumbnails, whose outputs are inline, to files of about a megabyte.
  await mapBounded([...NAMES.entries()], 2, async ([n, name]) => {
    const width = n % 50 === 0 ? 1_600 - n : 64 + n;
    await convert('scene.mpc', '-crop', `${width}x${width}+${n}+0`, '-quality', '97', `photos/${name}`);
    await convert(`photos/${name}`, ...RESIZE, `local/${name}`);
  });

  const files = ['--no-workdir', '--each', 'photos/*.jpg', '--output', '{name}'];
  const run = () => corpgrid('run', ...files, '--', CONVERT, '{file}', ...RESIZE, '{name}');
  const { code, stderr } = await run();

  expect(code, stderr).toBe(0);
  const local = await hashesIn('local');
  expect(new Set(local).size).toBe(NAMES.length);
  expect(await hashesIn('results')).toEqual(local);
  expect((await readdir(path.join(folder, 'results'))).filter((name) => name.endsWith('.jpg'))).toHaveLength(NAMES.length);
  const receipts = await readFile(path.join(folder, 'results', 'receipts.json'), 'utf8');
  expect(devices.filter((device) => receipts.includes(device))).toEqual(devices);

  await convert('photos/photo 7.jpg', '-negate', 'photos/photo 7.jpg');
  await convert('photos/photo 7.jpg', ...RESIZE, 'local/photo 7.jpg');
  const second = await run();

  expect(second.code, second.stderr).toBe(0);
  expect(second.stderr).toContain('uploaded, the rest already on the grid');
  expect(stderr + second.stderr).not.toContain('warning');
  const edited = await hashesIn('local');
  expect(edited[7]).not.toBe(local[7]);
  expect(await hashesIn('results')).toEqual(edited);
});
