import { execFile, spawn } from 'node:child_process';
import { copyFile, cp, mkdir, readdir, readFile, rm, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { describe, expect, it } from 'vitest';

import { installAsPinnedNpm } from '#tests/support/pinned-npm.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const LAUNCHER = path.join(import.meta.dirname, '../../bin/launcher');
/** Changes the tree as `npm ci` does, and takes as long as the test wants. */
const NPM = `#!/bin/sh
echo "$npm_config_globalconfig" >> installs
rm -rf node_modules
while [ -e slow ]; do sleep 0.02; done
mkdir node_modules
cp package-lock.json node_modules/.package-lock.json
`;
const MACHINE_NPM = '#!/bin/sh\n[ "$*" = "config get globalconfig" ] && echo /etc/npmrc\n';

/** A source tree that contains only the launcher. */
async function makeTree() {
  const root = await temporaryFolder('with-node');
  const file = (name: string): string => path.join(root, name);
  const lockfile = (version: string) =>
    writeFile(file('package-lock.json'), JSON.stringify({ packages: { 'node_modules/a': { version, integrity: version } } }));
  await mkdir(file('bin/launcher'), { recursive: true });
  for (const name of ['with-node.js', 'node-flags.js']) await copyFile(path.join(LAUNCHER, name), file(`bin/launcher/${name}`));
  await cp(path.join(LAUNCHER, '../../runtime/programs'), file('runtime/programs'), { recursive: true });
  await writeFile(file('package.json'), '{ "type": "module" }');
  await installAsPinnedNpm(file('.programs'), NPM);
  await writeFile(file('bin/npm'), MACHINE_NPM, { mode: 0o755 });
  await writeFile(file('hello.js'), "console.log('hello'); if (process.argv[2] === 'stay') process.stdin.resume();");
  await lockfile('1');
  const start = (...args: string[]) => startBehind('', ...args);
  /** `words` of the shell come first, in the process that then becomes the command. */
  const startBehind = (words: string, ...args: string[]) => {
    const env = { ...process.env, npm_config_globalconfig: undefined, PATH: `${file('bin')}${path.delimiter}${process.env['PATH']}` };
    const command = [process.execPath, file('bin/launcher/with-node.js'), 'hello.js', ...args];
    const child = spawn('sh', ['-c', `${words}\nexec "$@"`, 'sh', ...command], { cwd: root, env, stdio: 'pipe' });
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => void (output += chunk.toString()));
    return { child, said: () => output, ended: new Promise<number | null>((resolve) => child.once('close', resolve)) };
  };
  const installs = async () => (await readFile(file('installs'), 'utf8').catch(() => '')).split('\n').length - 1;
  return { file, lockfile, start, startBehind, installs };
}

it.runIf(process.platform !== 'win32')('runs a command in its own process, unless the command needs flags of Node', async () => {
  const { file } = await makeTree();
  await mkdir(file('node_modules'));
  await copyFile(file('package-lock.json'), file('node_modules/.package-lock.json'));
  const program = `import { readdirSync } from 'node:fs';
    const isMarked = readdirSync('node_modules/.in-use').includes(String(process.pid));
    console.log(JSON.stringify({ args: process.argv.slice(1), parent: process.ppid, isMarked }));`;
  await writeFile(file('bin/corpgrid.js'), program);
  const run = async (...args: string[]): Promise<unknown> => {
    const options = { cwd: file('.'), env: { ...process.env, npm_lifecycle_script: '' } };
    return JSON.parse(
      (await promisify(execFile)(process.execPath, ['bin/launcher/with-node.js', 'bin/corpgrid.js', ...args], options)).stdout,
    );
  };
  expect(await run('jobs', '--json')).toEqual({
    args: [expect.stringMatching(/corpgrid\.js$/), 'jobs', '--json'],
    parent: process.pid,
    isMarked: true,
  });
  expect(await readdir(file('node_modules/.in-use'))).toEqual([]);
  expect(await run('up')).not.toMatchObject({ parent: process.pid });
});

describe.runIf(process.platform !== 'win32')('the dependencies', () => {
  it('are installed by the pinned npm, with the settings of the machine’s', async () => {
    const { file, start } = await makeTree();
    expect([await start().ended, await readFile(file('installs'), 'utf8')]).toEqual([0, '/etc/npmrc\n']);
  });

  it('are not installed again after a manual installation', async () => {
    const { file, lockfile, start, installs } = await makeTree();
    await mkdir(file('node_modules'));
    await copyFile(file('package-lock.json'), file('node_modules/.package-lock.json'));
    const byHand = start();
    expect([await byHand.ended, byHand.said(), await installs()]).toEqual([0, 'hello\n', 0]);
    await lockfile('2');
    // As a release that was packed before npm ran here.
    await utimes(file('package-lock.json'), 1, 1);
    expect([await start().ended, await installs()]).toEqual([0, 1]);
    expect([await start().ended, await installs()]).toEqual([0, 1]);
  });

  it('are installed once when two first commands run at the same time', async () => {
    const { file, start, installs } = await makeTree();
    await writeFile(file('slow'), '');
    await writeFile(file('.installing'), '999999999');
    const first = start();
    await waitUntil('npm runs', async () => (await installs()) === 1);
    const second = start();
    await waitUntil('the second one waits', () => second.said().includes('waiting for it'));
    await rm(file('slow'));
    expect([await first.ended, await second.ended, await installs()]).toEqual([0, 0, 1]);
  });

  it('are installed at once if a stale lock names this very process, as happens when a container reuses pids', async () => {
    const { start, startBehind, installs } = await makeTree();
    const again = startBehind('printf $$ > .installing');
    expect([await again.ended, await installs()]).toEqual([0, 1]);
    expect(again.said()).not.toContain('waiting for it');
    expect([await start().ended, await installs()]).toEqual([0, 1]);
  });

  it.runIf(process.platform === 'linux')('are installed at once if the pid in a stale lock now belongs to another process', async () => {
    const { file, start, installs } = await makeTree();
    await writeFile(file('.installing'), `${process.pid} 1`);
    await mkdir(file('node_modules/.in-use'), { recursive: true });
    await writeFile(file(`node_modules/.in-use/${process.pid}`), '1');
    const again = start();
    expect([await again.ended, await installs()]).toEqual([0, 1]);
    expect(again.said()).not.toContain('waiting for it');
  });

  it('are installed again if an npm under an older Node has left out a binary for this platform', async () => {
    const { file, start, installs } = await makeTree();
    const binary = { version: '1', optional: true, os: [process.platform], cpu: [process.arch], engines: { node: '>=22' } };
    await writeFile(file('package-lock.json'), JSON.stringify({ packages: { 'node_modules/binary': binary } }));
    await mkdir(file('node_modules'));
    await writeFile(file('node_modules/.package-lock.json'), JSON.stringify({ packages: {} }));
    expect([await start().ended, await installs()]).toEqual([0, 1]);
  });

  it('are not treated as complete when only some are installed', async () => {
    const { file, start, installs } = await makeTree();
    const one = { version: '1', integrity: '1' };
    const all = { '': {}, 'node_modules/a': one, 'node_modules/b': one, 'node_modules/for-others': { ...one, optional: true } };
    await writeFile(file('package-lock.json'), JSON.stringify({ packages: all }));
    await mkdir(file('node_modules'));
    const list = (packages: object) => writeFile(file('node_modules/.package-lock.json'), JSON.stringify({ packages }));
    await list({ 'node_modules/a': one, 'node_modules/b': one });
    expect([await start().ended, await installs()]).toEqual([0, 0]);
    await list({ 'node_modules/a': one });
    expect([await start().ended, await installs()]).toEqual([0, 1]);
  });

  it('are not deleted under a running coordinator by a command after an update', async () => {
    const { lockfile, start, installs } = await makeTree();
    const coordinator = start('stay');
    await waitUntil('it runs', () => coordinator.said().includes('hello'));
    await lockfile('2');
    const command = start();
    expect([await command.ended, await installs()]).toEqual([0, 1]);
    expect(command.said()).toMatch(/process \d+ still uses the installed packages[\s\S]*hello/);
    coordinator.child.stdin.end();
    expect(await coordinator.ended).toBe(0);
    expect([await start().ended, await installs()]).toEqual([0, 2]);
  });
});
