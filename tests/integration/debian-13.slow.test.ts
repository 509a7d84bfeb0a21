import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { createPlainMachine, installFromConda } from '#tests/support/plain-machine.ts';
import { output, start, typeReadme } from '#tests/support/type-readme.ts';

/** The first start on Debian 13, with the real package sources and the port 7070. The tests continue one another. */

let machine: ReturnType<typeof createPlainMachine>;
beforeAll(() => void (machine = createPlainMachine('trixie')), 1_800_000);
afterAll(() => machine.end());

it('a start that cannot reach the registry names that cause', async () => {
  const failed = await machine.login('user').run('npm_config_registry=http://127.0.0.1:1 npm_config_fetch_retries=0 npm start');
  expect(failed).toMatchObject({ code: 1, output: expect.stringMatching(/ECONNREFUSED[^]*needs Node 26/) });
});

it('an ordinary user types the README, with only apt’s packages', { timeout: 1_800_000 }, async () => {
  const shell = machine.login('user');
  expect(await output(shell, 'npm --version; ! command -v bwrap micromamba mamba conda pip gcc')).toMatch(/^9\.2\.\d+\n$/);
  expect(await typeReadme(machine.root, shell)).toMatch(/^npm start$[^]*^corpgrid run [^]*^python [^]*^corpgrid chat [^]*^curl /m);
  expect(await output(shell, 'cat ~/up.log')).not.toMatch(/^\{|warn|migrat/im);
});

it('an engine is installed from npm there', async () => {
  await output(machine.login('user'), 'bin/corpgrid engines install vulkan && test -d agent/engines/vulkan/node_modules');
});

it.each([
  { spec: 'nodejs=24', needsOwnNode: true },
  { spec: 'nodejs>=26', needsOwnNode: false },
])('a new clone starts with conda-forge’s $spec, and runs a command', async ({ spec, needsOwnNode }) => {
  const prefix = `/opt/${spec.replace(/\W/, '-')}`;
  installFromConda(path.join(machine.root, prefix), spec);
  const shell = machine.login('user');
  await output(shell, `PATH=${prefix}/bin:$PATH; chmod -Rf u+w data; rm -rf data node_modules .programs ~/.config/corpgrid`);
  expect((await start(shell)).includes('Installing Node 26')).toBe(needsOwnNode);
  expect(await output(shell, 'bin/corpgrid run --no-workdir -- expr 6 \\* 7')).toMatch(/^42$/m);
});
