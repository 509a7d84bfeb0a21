import { spawnSync } from 'node:child_process';
import { globSync } from 'node:fs';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

it.each(globSync('.github/workflows/*.yml', { cwd: ROOT }))('actionlint accepts %s', (file) => {
  const { status, stdout } = spawnSync(process.env['CORPGRID_ACTIONLINT'] ?? 'actionlint', [file], { cwd: ROOT, encoding: 'utf8' });
  expect({ status, stdout }).toEqual({ status: 0, stdout: '' });
});
