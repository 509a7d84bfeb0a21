import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { cliName, type Start, withCliName } from '#bin/terminal/cli-name.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const IN_CLONE: Start = { env: {}, platform: 'linux', cwd: '/src', clone: '/src', installed: null, script: '/src/bin/corpgrid.ts' };
const NPM_RUN = { npm_command: 'run-script', npm_lifecycle_script: 'node bin/launcher/with-node.js bin/corpgrid.ts' };

it.each<[string, Partial<Start>]>([
  ['npm run corpgrid --', { env: { ...NPM_RUN, INIT_CWD: '/src/examples' } }],
  ['npm --prefix /src run corpgrid --', { env: { ...NPM_RUN, INIT_CWD: '/home/ann' } }],
  ['npx corpgrid', { clone: null, env: { npm_command: 'exec', npm_lifecycle_script: '"corpgrid"', CORPGRID_COMMAND: '/a/.bin/corpgrid' } }],
  ["'/opt/my grid/bin/corpgrid'", { env: { CORPGRID_COMMAND: '/opt/my grid/bin/corpgrid' } }],
  ['node bin/corpgrid.ts', {}],
  ['node /src/bin/corpgrid.ts', { cwd: '/home/ann' }],
  ['cg', { env: { ...NPM_RUN, CORPGRID_COMMAND: 'cg' } }],
  ['corpgrid', { clone: null }],
  ["& '/Ann Lee/cli/bin/corpgrid.cmd'", { clone: null, platform: 'win32', installed: '/Ann Lee/cli' }],
])('names the command %s', (name, start) => {
  expect(cliName({ ...IN_CLONE, ...start })).toBe(name);
});

it('says corpgrid only if the PATH finds this installation first', async () => {
  const HOME = await temporaryFolder('cli-name');
  const [installed, links, other] = [path.join(HOME, 'cli'), path.join(HOME, '.local/bin'), path.join(HOME, 'other')];
  for (const folder of [path.join(installed, 'bin'), links, other]) mkdirSync(folder, { recursive: true });
  for (const folder of [path.join(installed, 'bin'), other]) writeFileSync(path.join(folder, 'corpgrid'), '');
  const named = (...folders: string[]): string => cliName({ ...IN_CLONE, clone: null, installed, env: { HOME, PATH: folders.join(':') } });
  expect(named(links)).toBe('~/cli/bin/corpgrid');
  symlinkSync(path.join(installed, 'bin/corpgrid'), path.join(links, 'corpgrid'));
  expect([named(links, other), named(other, links), named()]).toEqual(['corpgrid', '~/.local/bin/corpgrid', '~/.local/bin/corpgrid']);
});

it('renames the commands in a fix, and no path', () => {
  expect(withCliName('run `corpgrid login` or: corpgrid logout; see /a/corpgrid b', 'npx corpgrid')).toBe(
    'run `npx corpgrid login` or: npx corpgrid logout; see /a/corpgrid b',
  );
});

it('does not keep the name corpgrid at the start of a fix', () => {
  expect(withCliName('corpgrid jobs ID --why', 'cg')).toBe('cg jobs ID --why');
});
