import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterEach, beforeEach, expect, it, vi } from 'vitest';

import { installationOf, sharedReason } from '#sdk/client/installed/installation-folder.ts';
import { behindShim } from '#sdk/client/installed/locate-program.ts';
import { PackageIndex } from '#sdk/client/installed/package-index.ts';
import { ProgramFiles } from '#sdk/client/installed/program-files.ts';
import { SystemTree } from '#sdk/client/installed/system-tree.ts';
import { packDefinition } from '#sdk/client/pack-job.ts';
import { Packing } from '#sdk/client/pack/packing.ts';
import { writeTree } from '#tests/support/environments.ts';

let home: string;
beforeEach(() => {
  home = realpathSync(mkdtempSync(path.join(tmpdir(), 'corpgrid-home-')));
  vi.stubEnv('HOME', home);
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(home, { recursive: true });
});

it.each([
  ['opt/solver/bin/solve', 'opt/solver'],
  ['opt/solver/linux/solve', 'opt/solver'],
  ['Downloads/blender-4.2/blender', 'Downloads/blender-4.2'],
  ['Downloads/solve', undefined],
  ['bin/solve', undefined],
  ['.local/bin/solve', undefined],
  ['.cargo/bin/rg', undefined],
  ['corpgrid', undefined],
])('the installation of ~/%s is %s', (program, folder) => {
  expect(installationOf(path.join(home, program))).toBe(folder && path.join(home, folder));
});

it('never takes a home folder, a folder above one or a folder of the system for an installation', () => {
  const folders = [home, path.dirname(home), `${home}/.config`, '/home/other', '/', '/etc/ssh', '/usr/local'];
  expect(folders.filter((folder) => sharedReason(folder) === undefined)).toEqual([]);
});

it('takes the program behind the shim of a version manager', () => {
  const program = `${home}/.toolenv/versions/2/bin/solve`;
  const script = '#!/bin/sh';
  const manager = `${script}\ntest "$*" = "which solve" && echo ${program}`;
  writeTree(`${home}/.toolenv`, { 'bin/toolenv': manager, 'shims/solve': script, 'shims/gone': script, 'versions/2/bin/solve': script });
  expect(behindShim(`${home}/.toolenv/shims/solve`, home, {})).toBe(program);
  expect(() => behindShim(`${home}/.toolenv/shims/gone`, home, {})).toThrow('only starts another program through toolenv');
});

it('does not send the whole project with a program in its bin', () => {
  const project = `${home}/code/project`;
  writeTree(project, { 'bin/solve': '#!/bin/sh', 'private/pay.csv': '1' });
  const tree = new SystemTree([]);
  new ProgramFiles(new Packing(project), new PackageIndex([]), tree, {}).addProgram(`${project}/bin/solve`);
  expect([...tree.files.keys()]).toEqual([`${project}/bin/solve`]);
});

it('sends no secret, no home folder and no changed setting, even through a link', async () => {
  const sent = { 'bin/solve': '#!/bin/sh', 'lib/token.py': 'password = argument', 'go.env': 'GOTOOLCHAIN=auto', '.libs/data': '1' };
  const secret = {
    'pip.conf': 'index-url = https://ana:example@index.example',
    'settings.xml': '<password>example</password>',
    '.env': 'DB_PASSWORD=example1',
    'credentials.json': '{}',
    'site.conf': 'db_password = example1',
    'server.pem': generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }),
  };
  const links = {
    home: `-> ${home}`,
    accounts: '-> /etc/passwd',
    login: '-> ../../.ssh/config',
    last: `-> ${home}/diary`,
    loop: '-> loop',
  };
  const inSolver = (files: object): string[] => Object.keys(files).map((name) => `${home}/opt/solver/${name}`);
  writeTree(`${home}/opt/solver`, { ...sent, ...secret, ...links, 'lib/.git/config': '1' });
  writeTree(home, { diary: '1', '.ssh/config': '1' });
  const tree = new SystemTree([{ path: '/etc/passwd', digest: '0'.repeat(32) }]);
  const files = new ProgramFiles(new Packing(home), new PackageIndex([]), tree, {});
  files.addProgram(`${home}/opt/solver/bin/solve`);
  await files.complete();
  expect([...tree.files.keys()].filter((file) => !/^\/(usr|bin|lib)/.test(file)).sort()).toEqual(inSolver(sent).sort());
  expect([...tree.refused.keys()].sort()).toEqual(
    [...inSolver(secret), home, `${home}/diary`, '/etc/passwd', `${home}/.ssh/config`].sort(),
  );
  expect([...tree.files.keys()]).toContainEqual(expect.stringContaining('/libc.so'));
});

it.each([
  [{ bring: '~' }, 'is or contains a home folder'],
  [{ bring: 'no-such-program' }, 'is not a program, a folder or a Debian package'],
  [{ bring: 'sed' }, 'the command starts solve, but'],
  [{ bring: 'sed', conda: 'go' }, 'cannot be combined with conda'],
])('refuses %j', async (environment, message) => {
  await expect(packDefinition({ run: ['solve'], environment }, home, randomUUID())).rejects.toThrow(message);
});
