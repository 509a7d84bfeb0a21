import { mkdirSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { laptop } from '#tests/support/laptop.ts';
import { createPlainMachine } from '#tests/support/plain-machine.ts';
import type { Shell } from '#tests/support/shell.ts';
import { output, start, typeReadme } from '#tests/support/type-readme.ts';

/** The README on a minimal Debian 12, with the real package sources and the port 7070. The tests continue one another. */

const FILTER = 'perl tests/support/without-namespaces.pl';
const TOOLS = '.programs/{bubblewrap,micromamba,uv}-* .programs/mamba';
let machine: ReturnType<typeof createPlainMachine>;
beforeAll(() => void (machine = createPlainMachine()));
afterAll(() => machine.end());

it('an ordinary user types the README, with nothing installed by hand', { timeout: 1_800_000 }, async () => {
  const shell = machine.login('user');
  expect(await output(shell, 'node --version; ! command -v bwrap micromamba mamba conda pip gcc curl')).toMatch(/^v20\.17\.\d+\n$/);
  expect(await typeReadme(machine.root, shell)).toMatch(/^npm start$[^]*^corpgrid run [^]*^python [^]*^corpgrid chat /m);
  expect(await output(shell, 'cat ~/up.log')).not.toMatch(/^\{|warn|migrat/im);
  expect(await output(shell, 'ls -A ~'), 'what the set-up leaves in the home folder').not.toMatch(/conda|mamba/);
});

it('`npm test` runs the tests of commands there', async () => {
  const printed = await output(
    machine.login('user'),
    'NO_COLOR=1 npm test -- tests/integration/commands.test.ts tests/contract/drivers.test.ts tests/unit/agent/sandbox/find-sandbox.test.ts',
  );
  expect(printed).toMatch(/✓ .*tests\/integration\/commands\.test\.ts/);
  expect(printed).toMatch(/^\d+ passed, 0 failed/m);
});

/** In a user namespace that allows no further ones. */
const forbidding = (command: string): string =>
  `unshare --map-current-user --keep-caps sh -c 'echo 0 >/proc/sys/user/max_user_namespaces && exec setpriv --inh-caps=-all --ambient-caps=-all ${command}'`;

it('where the system forbids every sandbox, the start, a command and a function say so, and `npm test` passes', async () => {
  const shell = machine.login('user');
  expect(await start(shell, forbidding(`${FILTER} --no-landlock npm start`))).toMatch(
    /^Commands and functions are off .*\n +fix: allow user namespaces: `printf .*user\.max_user_namespaces=15000 .*sudo sysctl[^]*`npm start -- --sandbox own`.* not protected[^]*^CorpGrid runs/m,
  );
  const LACK = 'has a system that forbids the sandbox of commands';
  for (const command of [
    'bin/corpgrid run --no-workdir -- true',
    'bin/corpgrid run --no-workdir --conda jq -- true',
    '.venv/bin/python squares.py',
  ])
    expect(await output(shell, `grep -m 1 '${LACK}' <(timeout 120 ${command} 2>&1) && kill $!`)).toContain('`corpgrid doctor`');
  expect(await output(shell, 'cat ~/up.log')).not.toMatch(/^\{/m);
  const tested = await shell.run(`NO_COLOR=1 ${forbidding('npm test -- tests/integration/commands.test.ts')}`);
  expect(tested).toMatchObject({ code: 0, output: expect.stringMatching(/^[1-9]\d* passed, 0 failed/m) });
});

/** Root gets a copy of the user's clone, with its packages and without the programs of the sandbox and the builder. */
async function loginAsRoot(): Promise<Shell> {
  const isNew = mkdirSync(path.join(machine.root, 'root/corpgrid'), { recursive: true }) !== undefined;
  const shell = machine.login('root');
  if (isNew) await output(shell, `cp -a /home/user/corpgrid/{.[!.]*,*} . && chown -R root: . && rm -rf ${TOOLS}`);
  return shell;
}

// Each run has a new grid, and shares the downloads of the earlier ones. The model needs no sandbox, so only one run serves it.
it.each([
  { user: 'user', hasLandlock: true, withModel: true },
  { user: 'user', hasLandlock: false, withModel: false },
  { user: 'root', hasLandlock: true, withModel: false },
  { user: 'root', hasLandlock: false, withModel: false },
])('$user types the README on battery and without namespaces; Landlock: $hasLandlock', async ({ user, hasLandlock, withModel }) => {
  await (await laptop(path.join(machine.root, 'laptop'))).plug(0);
  const shell = user === 'root' ? await loginAsRoot() : machine.login('user');
  await output(shell, 'chmod -Rf u+w data; rm -rf data numbers results .venv squares.py ~/.config/corpgrid');
  const command = hasLandlock ? 'npm start' : '--no-landlock npm start -- --sandbox own';
  expect(await typeReadme(machine.root, shell, `CORPGRID_SYSTEM_ROOT=/laptop ${FILTER} ${command}`, withModel)).toMatch(
    /^corpgrid run [^]*^python /m,
  );
  const devices: unknown = JSON.parse(await output(shell, 'corpgrid devices --json'));
  expect(devices).toMatchObject([{ power: 'battery', ownSandbox: { serves: 'admins', protectsFiles: hasLandlock } }]);
  // PostgreSQL's user cannot enter root's home, so the start says where root's database is.
  expect(await output(shell, 'grep -v /var/lib/corpgrid/data- ~/up.log')).not.toMatch(/^\{|warn/im);
});

it('root runs a command with its own packages, also without Perl and without `venv`', async () => {
  const shell = await loginAsRoot();
  await output(shell, `rm -rf data ${TOOLS} && rm -r /usr/bin/perl /usr/lib/python3.*/{ensurepip,distutils/cmd.py}`);
  expect(await start(shell)).toMatch(/Installing bubblewrap with apt-get[^]*Installing Perl 5 with apt-get/);
  expect(await output(shell, 'bin/corpgrid run --no-workdir --conda jq -- jq -n 6*7')).toMatch(/^42$/m);
});
