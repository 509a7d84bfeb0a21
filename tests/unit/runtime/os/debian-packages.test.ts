import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { chmod, symlink } from 'node:fs/promises';

import { expect, it } from 'vitest';

import { installedPackages, pathsOf, settingsOf } from '#runtime/os/debian-packages.ts';
import { readUnchanged } from '#runtime/os/packaged-settings.ts';
import { writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const SHIPPED = hash('md5', 'shipped');
const CONFIGURATION = ['same file', 'edited', 'private', 'closed/file', 'link', 'removed'];
const STATUS = `Package: solver
Status: hold ok installed
Architecture: amd64
Version: 2:1.0-1
Provides: any-solver (= 1)
Depends: java (>= 2:1.7) | other-java, python3:any
Pre-Depends: libc6
Conffiles:
${CONFIGURATION.map((name) => ` /etc/${name} ${SHIPPED}`).join('\n')}
 /etc/new newconffile
Description: a solver
 Essential: yes

Package: removed
Status: deinstall ok config-files
`;

async function system(): Promise<string> {
  const root = await temporaryFolder('dpkg');
  await writeFiles(root, {
    'var/lib/dpkg/status': STATUS,
    'var/lib/dpkg/info/solver:amd64.list': '/.\n/usr\n/usr/template\n',
    'var/lib/dpkg/info/solver:amd64.md5sums': `${SHIPPED}  usr/template\n`,
    'var/lib/ucf/registry': 'solver \t /etc/copied\nsolver \t /etc/generated\n',
    'var/lib/ucf/hashfile': `${SHIPPED}  /etc/copied\n${hash('md5', 'password')}  /etc/generated\n`,
    ...Object.fromEntries(['same file', 'private', 'closed/file', 'copied'].map((name) => [`etc/${name}`, 'shipped'])),
    'etc/edited': 'password',
    'etc/generated': 'password',
  });
  execFileSync('chmod', ['-R', 'a+rX', root]);
  await chmod(`${root}/etc/private`, 0o640);
  await chmod(`${root}/etc/closed`, 0o750);
  await symlink('private', `${root}/etc/link`);
  return root;
}

it('lists the installed packages with their relations and paths', async () => {
  const root = await system();
  const packages = await installedPackages(root);
  const depends = [['libc6'], ['java', 'other-java'], ['python3']];
  expect(packages).toMatchObject([{ name: 'solver', version: '2:1.0-1', isEssential: false, provides: ['any-solver'], depends }]);
  expect(packages.map((each) => pathsOf(each, root))).toEqual([['/usr', '/usr/template']]);
  expect(await installedPackages(`${root}/etc`)).toEqual([]);
});

it('counts a setting as unchanged only if every user may read it and its package has shipped its contents', async () => {
  const root = await system();
  const settings = await settingsOf(await installedPackages(root), root);
  expect(settings.filter((each) => readUnchanged(each, root)).map(({ path }) => path)).toEqual(['/etc/same file', '/etc/copied']);
});
