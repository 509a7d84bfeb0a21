import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

const SOURCE = 'runtime contract store actors gateway coordinator agent sdk bin ui bench'.split(' ');

it('no folder of the source has more than 40 files, except that of the migrations', () => {
  const files = execFileSync('git', ['ls-files', '-z', ...SOURCE], { cwd: ROOT, encoding: 'utf8' }).split('\0');
  const folders = Map.groupBy(files, (file) => path.posix.dirname(file));
  expect([...folders].flatMap(([folder, inside]) => (inside.length > 40 ? [folder] : []))).toEqual(['store/migrations']);
});
