import { execFileSync } from 'node:child_process';

import { expect, it, onTestFinished } from 'vitest';

import { PublicSettings } from '#agent/sandbox/public-settings.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { writeFiles } from '#tests/support/file-sets.ts';
import { startGrid, WITHOUT_NAMESPACES } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.each([
  ['the best grade', []],
  ['the grade own', WITHOUT_NAMESPACES],
])('in %s, commands read packaged settings and the owner’s software, and nothing beside them', async (_, wrapper) => {
  const root = await temporaryFolder('software', '/var/tmp');
  await writeFiles(root, { 'solver-2/solve': `#!/bin/sh\ncat ${root}/solver-2/table\n`, 'solver-2/table': '42\n', beside: 'private' });
  execFileSync('sh', ['-c', 'chmod -R a+rwx . && ln -s solver-2 solver'], { cwd: root });
  const grid = await startGrid({ withAgent: true, wrapper, more: ['--software', `${root}/solver`, '--software', '/usr/local', '/lib'] });
  onTestFinished(() => endWithoutLeak(grid));
  async function outputOf(...command: string[]): Promise<string> {
    const { code, stdout, stderr } = await grid.corpgrid('run', '--no-workdir', '--', ...command);
    expect(code, stderr).toBe(0);
    return stdout;
  }

  expect(await outputOf('mvn', '-v')).toContain('Apache Maven');
  expect(await outputOf('chromium', '--version')).toMatch(/^Chromium \d+/);
  expect(await outputOf(`${root}/solver/solve`)).toBe('42\n');
  const script = `for file in ${root}/beside /etc/hostname; do (: <$file) && echo "reads $file"; done
    for file in ${root}/solver/table /etc/maven/m2.conf; do (: >>$file) && echo "writes $file"; done; true`;
  expect(await outputOf('sh', '-c', script)).toBe('');
});

it('`up` refuses software that contains its data folder, or that no agent would get', async () => {
  const root = await temporaryFolder('software', '/var/tmp');
  const up = ['up', '--port', '0', '--data', `${root}/data`, '--software', root];
  expect(await runCorpgrid(up)).toMatchObject({ code: 2, stderr: expect.stringContaining('add --with-agent') });
  expect(await runCorpgrid([...up, '--with-agent'])).toMatchObject({ code: 2, stderr: expect.stringContaining('state folder') });
});

const RPM_SPEC = `Name: solver
Version: 1
Release: 1
Summary: a solver
License: MIT
BuildArch: noarch
%description
%install
cp -r %{_topdir}/etc %{buildroot}
%files
%config /etc/solver/*
`;

it('finds the unchanged settings of an RPM package', async () => {
  const root = await temporaryFolder('rpm');
  await writeFiles(root, { 'solver.spec': RPM_SPEC, 'etc/solver/same file': '1', 'etc/solver/edited': '2' });
  const script = `chmod -R a+rX etc; rpmbuild -bb --define "_topdir $PWD" solver.spec
    rpm --dbpath "$PWD/var/lib/rpm" --install --justdb --nodeps RPMS/noarch/*; echo password >etc/solver/edited`;
  execFileSync('sh', ['-ec', script], { cwd: root, env: { PATH: '/usr/bin:/bin', HOME: root }, stdio: 'pipe' });
  expect((await new PublicSettings(`${root}/copy`, root).current()).files).toEqual(['/etc/solver/same file']);
});
