import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import { type BuildGrid, startBuildGrid } from '#tests/support/builds/build-grid.ts';
import { type PackageSources, PASSWORD, servePackages } from '#tests/support/builds/package-sources.ts';
import { writeTree } from '#tests/support/environments.ts';

/** The real micromamba, uv and npm, with sources on loopback that only the builder's own configuration names. Builds are slow, so each shows several things. */

const PYTHON = 'import base, greeter, internal; print(base.VERSION, greeter.VERSION, internal.VERSION)';
const NODE = "import base from 'base'; import internal from '@company/internal'; console.log(base, internal);";
/** Records what the code of a package can see while it is installed. node-gyp fails unless it finds the headers of Node without a download. */
const INSTALL_SCRIPT = `(env; cat /corpgrid/build/*) >seen.txt; echo '{"targets":[{"target_name":"a"}]}' >binding.gyp; node-gyp configure`;

let test: BuildGrid;
let sources: PackageSources;
let wheels: Record<'base' | 'greeter', string>;
let lockedBase: object;

beforeAll(async () => {
  sources = await servePackages();
  wheels = { base: sources.publishWheel('public', 'base', '1.0'), greeter: sources.publishWheel('public', 'greeter', '1.0', ['base<3']) };
  sources.publishWheel('private', 'internal', '1.0');
  lockedBase = sources.publishNpm('public', 'base', '1.0.0');
  const fields = { dependencies: { base: '^1' }, bin: { 'npm-tool': 'tool.js' }, scripts: { postinstall: INSTALL_SCRIPT } };
  sources.publishNpm('private', '@company/internal', '1.0.0', fields, { 'tool.js': "#!/usr/bin/env node\nconsole.log('npm tool');" });
  test = await startBuildGrid({ tools: ['micromamba', 'uv'] });
  writeTree(test.machine.home, sources.settings());
});
afterAll(() => Promise.all([test.end(), sources.close()]));

describe('packages of uv and npm', () => {
  const command = ['--', 'sh', '-c', 'python versions.py; greeter; node versions.mjs; npm-tool'];
  const printed = '1.0 1.0 1.0\ngreeter 1.0\n1.0.0 1.0.0\nnpm tool\n';
  const flags = ['--pip', 'greeter,internal', '--npm', '@company/internal@latest'];

  it('are installed with their dependencies and commands, and the credentials stay outside the sandbox', async () => {
    test.write({ 'versions.py': PYTHON, 'versions.mjs': NODE });
    const { stdout, stderr } = await test.corpgrid('run', ...flags, ...command);
    expect(stdout, stderr).toBe(printed);
    const seen = await test.output('run', ...flags, '--', 'cat', '/node_modules/@company/internal/seen.txt');
    expect(seen).toContain('@company:registry=http://source-1.invalid/private/npm/');
    const log = await test.lastBuildLog();
    expect(seen + stderr + log).not.toContain(PASSWORD);
    expect(log).not.toContain('npm warn');
    expect(await test.buildJobs()).toHaveLength(1);
  });

  it('keep their versions with a lock, although the sources have newer ones', async () => {
    const id = (await test.sdk.environments.list())[0]?.id ?? '';
    const text = await test.output('environments', 'lock', id.slice(0, 12));
    const lock = JSON.parse(text) as EnvironmentLock;
    expect(lock.pip).toEqual([
      `base==1.0 --hash=sha256:${wheels.base}`,
      `greeter==1.0 --hash=sha256:${wheels.greeter}`,
      expect.stringMatching(/^internal==1\.0 --hash=/),
    ]);
    expect(lock.npm?.manifest).toEqual({ dependencies: { '@company/internal': '1.0.0' } });
    expect(text).not.toMatch(/127\.0\.0\.1|\.invalid/);

    sources.publishWheel('public', 'base', '2.0');
    sources.publishNpm('public', 'base', '1.1.0');
    test.write({ 'environment.lock': text });
    const { stdout, stderr } = await test.corpgrid('run', '--lock', 'environment.lock', ...command);
    expect(stdout, stderr).toBe(printed);
    expect(stderr).toMatch(/corpgrid: reusing \d+ Python packages/);
    expect(stderr).not.toMatch(/corpgrid: (re)?solving/);
    const [newest] = await test.sdk.environments.list();
    expect(await test.sdk.environments.lock(newest?.id ?? '')).toEqual(lock);
  });

  it('may need a newer glibc, which the lock and the job then name', async () => {
    const machine = process.arch === 'x64' ? 'x86_64' : 'aarch64';
    sources.publishWheel('public', 'recent', '1.0', [], `manylinux_2_32_${machine}`);
    expect(await test.output('run', '--pip', 'recent', '--', 'recent')).toBe('recent 1.0\n');
    const [newest] = await test.sdk.environments.list();
    expect(newest?.built).toMatchObject({ minSystem: '2.34' });
    const lock = await test.sdk.environments.lock(newest?.id ?? '');
    expect(lock.minSystem).toBe('2.34');
    test.write({ 'recent.lock': JSON.stringify(lock) });
    expect(await test.output('run', '--lock', 'recent.lock', '--', 'recent')).toBe('recent 1.0\n');
  });

  it('come from the PEP 723 header of a script, which is resolved to the newest versions', async () => {
    test.write({ 'script.py': `# /// script\n# requires-python = ">=3.11"\n# dependencies = ["greeter", "internal"]\n# ///\n${PYTHON}\n` });
    expect(await test.output('run', '--', 'python', 'script.py')).toBe('2.0 1.0 1.0\n');
  });

  it('come from an environment.yml, a requirements.txt with hashes and a package-lock.json', async () => {
    const own = { name: 'project', dependencies: { base: '^1' } };
    test.write({
      'environment.yml': 'name: own\nchannels: [conda-forge]\ndependencies: [python=3.12]\nvariables: { GREETING: hello }\n',
      'requirements.txt': `# pinned\ngreeter==1.0 \\\n    --hash=sha256:${wheels.greeter}\nbase==1.0 --hash=sha256:${wheels.base}\n`,
      'package.json': JSON.stringify(own),
      'package-lock.json': JSON.stringify({ lockfileVersion: 3, packages: { '': own, 'node_modules/base': lockedBase } }),
    });
    const files = ['--conda', 'environment.yml', '--pip', 'requirements.txt', '--npm', 'package-lock.json'];
    expect(await test.output('run', ...files, '--', 'sh', '-c', `base; node -p 'require("base")'; echo $GREETING`)).toBe(
      'base 1.0\n1.0.0\nhello\n',
    );
  });
});

describe('a build that fails has the reason of its tool and a fix', () => {
  it.each([
    ['--conda', 'no-such-package', /micromamba could not solve .*no-such-package.* does not exist.*\. Fix: check the name/],
    // The mirror has no other version than 3.12.
    ['--conda', 'python<3.12', /micromamba could not solve .*: python <3\.12 does not exist.*\. Fix: check the name and the version/],
    ['--pip', 'nosuchpackage', /uv could not resolve .*nosuchpackage was not found in the package registry.*\. Fix: check the name/],
    [
      '--pip',
      'internal,strict,base==1.0',
      /uv could not resolve .*No solution found.*strict depend on base>=2.*\. Fix: relax the versions/,
    ],
    ['--npm', 'no-such-package', /npm could not resolve .*E404.*no-such-package.*\. Fix: check the name/],
  ])('%s %s', async (flag, packages, reason) => {
    sources.publishWheel('public', 'strict', '1.0', ['base>=2']);
    expect(await test.failedBuild(flag, packages)).toMatch(reason);
  });

  it('and prints the tool’s own lines', async () => {
    const { stderr } = await test.corpgrid('run', '--no-workdir', '--npm', 'no-such-package', '--', 'true');
    expect(stderr).toMatch(/^npm error code E404$/m);
  });

  it.each([
    ['.condarc', '--conda', 'python'],
    ['.config/uv/uv.toml', '--pip', 'internal'],
    ['.npmrc', '--npm', '@company/internal'],
  ])('wrong credentials in %s', async (file, flag, packages) => {
    onTestFinished(() => writeTree(test.machine.home, sources.settings()));
    writeTree(test.machine.home, { [file]: sources.settings('an-old-password')[file] ?? '' });
    const reason = await test.failedBuild(flag, packages);
    expect(reason).toMatch(/127\.0\.0\.1:\d+ refused the builder’s credentials.*\. Fix: an admin must renew/);
    expect(reason).not.toMatch(/an-old-password|\.invalid/);
  });
});
