import { afterAll, beforeAll, expect, it } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { capturedHome } from '#tests/support/captured-home.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** Commands that reach across the top of their project. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2 })).device]);
});
afterAll(() => grid.end());

it.for([
  ['ln a b; git status', 'true', undefined],
  ['ln a /tmp/b', 'true', 'a hard link'],
  ['find .. -xdev -name a', 'true', 'a search'],
  ['env -i /usr/bin/git status', 'git init -q ..', 'ran git without'],
] as const)('says whether `%s` stopped at the top of the project', async ([script, setUp, gap]) => {
  const { shell } = await capturedHome({ 'top/p/a': '1' }, grid);
  const run = await shell(`cd ../top/p; ${setUp}; corpgrid run -- sh -c '${script}; true'`);
  expect([run.code, /not checked.*/.exec(run.stderr)?.[0]], run.stderr).toEqual([0, gap && expect.stringContaining(gap)]);
});

it.for(['out', 'out/*'])('a repair keeps the output %s in a linked folder', async (pattern) => {
  const { shell } = await capturedHome({ 'big/out/.keep': '', other: 'o' }, grid);
  const run = await shell(`ln -s ../big/out out; corpgrid run --output '${pattern}' -- cp ../other out/a; cat results/out/a`);
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: 'o' });
});

it('a command may look at a secret beside its data without reading it', async () => {
  const { shell } = await capturedHome({ 'data/a.csv': '1', 'data/.env': `API_TOKEN=ghp_${'aB3'.repeat(12)}` }, grid);
  const run = await shell("corpgrid run -- sh -c 'for f in ../data/.e* ../data/*; do test -f $f && basename $f; done'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '.env\na.csv\n' });
});

it('fails for a declared output behind a link that the command has made', async () => {
  const { shell } = await capturedHome({}, grid);
  const run = await shell("corpgrid run --output 'out/*' --output log -- sh -c 'ln -s $(mktemp -d) out; echo 1 | tee out/a > log'");
  expect([run.code, run.stderr]).toEqual([1, expect.stringContaining('"out" is a symbolic link that leads out')]);
});

it('asks for git’s objects after a secret was staged', async () => {
  const { shell } = await capturedHome({ 'project/a': '1' }, grid);
  await shell('git init -q; git add a; git -c user.name=A -c user.email=a@example.com commit -qm a; corpgrid run -- git log -1');
  const run = await shell('echo x > .netrc; git add .netrc; corpgrid run -- git diff --cached');
  expect([run.code, run.stderr]).toEqual([1, expect.stringContaining('which has .netrc')]);
});
