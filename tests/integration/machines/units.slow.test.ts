import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { systemd } from '#bin/service/systemd.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.each([
  ['agent', ['--token', 'cgt_secret', '--models', 'my "100%" $models'], 'Delegate=yes'],
  ['coordinator', ['--listen', '0.0.0.0', '--no-ui'], '"--listen=0.0.0.0"'],
  ['proxy', ['--port', '11500', '--allow-origin', 'app://a'], '"proxy" "--port=11500" "--allow-origin=app://a"'],
])('systemd-analyze accepts the unit of `service install %s`', async (role, args, expected) => {
  const { code, stdout } = await runCorpgrid(['service', 'install', role, ...args, '--print']);
  expect(code).toBe(0);
  expect(stdout).toContain(expected);
  expect(stdout).not.toContain('cgt_secret');
  await expectValid(stdout);
});

it('systemd-analyze accepts a user unit below a home folder with special characters', async () => {
  const home = "/home/Ann O'Neil 100%";
  const manager = systemd({ uid: 1000, user: 'ann', home, environment: {}, root: '/', run: () => Promise.reject(new Error('not called')) });
  await expectValid(
    manager.render({ role: 'agent', command: [`${home}/node`, 'agent'], folder: home, environment: { PATH: `${home}/bin` } }),
  );
});

async function expectValid(unit: string): Promise<void> {
  const file = path.join(await temporaryFolder('unit'), 'corpgrid-test.service');
  writeFileSync(file, unit);
  const verified = spawnSync('systemd-analyze', ['verify', '--recursive-errors=no', file], { encoding: 'utf8' });
  expect(verified).toMatchObject({ status: 0, stderr: '' });
}
