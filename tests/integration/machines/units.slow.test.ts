import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.each([
  ['agent', ['--token', 'cgt_secret', '--models', 'my "100%" $models'], 'Delegate=yes'],
  ['coordinator', ['--listen', '0.0.0.0', '--no-ui'], '"up"'],
])('systemd-analyze accepts the unit of `service install %s`', async (role, args, expected) => {
  const { code, stdout } = await runCorpgrid(['service', 'install', role, ...args, '--print']);
  expect(code).toBe(0);
  expect(stdout).toContain(expected);
  expect(stdout).not.toContain('cgt_secret');
  const file = path.join(await temporaryFolder('unit'), `corpgrid-${role}.service`);
  writeFileSync(file, stdout);
  const verified = spawnSync('systemd-analyze', ['verify', '--recursive-errors=no', file], { encoding: 'utf8' });
  expect(verified).toMatchObject({ status: 0, stderr: '' });
});
