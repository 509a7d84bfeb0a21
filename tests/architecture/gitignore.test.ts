import { spawnSync } from 'node:child_process';
import path from 'node:path';

import { expect, it } from 'vitest';

import { DATA_FOLDER, ROOT, STATE_FOLDER } from '#bin/commands/settings.ts';

it.each([
  ['the grid', DATA_FOLDER],
  ['the device', STATE_FOLDER],
])('git ignores the default folder that holds the private key of %s', (_owner, folder) => {
  expect(spawnSync('git', ['check-ignore', '--quiet', path.join(folder, 'keys', 'key.pem')], { cwd: ROOT }).status).toBe(0);
});
