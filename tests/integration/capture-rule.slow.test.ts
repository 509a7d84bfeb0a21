import path from 'node:path';

import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, it } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { capturedHome } from '#tests/support/captured-home.ts';
import type { TreeFiles } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** Generated home folders and programs, each run here and on a grid, while the disk changes between the runs. */

const HOMES = Number(process.env['TEST_CAPTURE_HOMES'] ?? 6);
const SHARDS = 3;
const LONG = { timeout: 3_600_000 };

/** The project, its parent, hidden and ignored folders, caches, and a folder with a module. */
const FOLDERS = [
  'project',
  'project/data',
  'project/build',
  'project/.git',
  'project/.cache',
  '.',
  'data',
  'data/sub',
  '.cache/tool',
  '.config',
  'lib',
];
const folder = fc.constantFrom(...FOLDERS);
const file = fc.tuple(folder, fc.constantFrom('a.csv', 'b.csv', 'README', '.hidden', 'tool', 'm.py')).map((names) => path.join(...names));
const link = fc.tuple(folder, fc.constantFrom('link', '.link')).map((names) => path.join(...names));
const anyPath = fc.oneof(
  file,
  link,
  folder,
  link.map((name) => `${name}/a.csv`),
  link.map((name) => `${name}/../b.csv`),
);

const contentsOf = (name: string, n: number): string =>
  name.endsWith('tool') ? `#!/bin/sh\necho tool ${n}\n` : name.endsWith('.py') ? `print("module ${n}")\n` : `text ${n}\n`;

/** Shell text that changes the disk, with paths from the home folder. */
const change = fc.oneof(
  fc
    .tuple(file, fc.nat(999))
    .map(
      ([name, n]) =>
        `mkdir -p ${path.dirname(name)}; rm -rf ${name}; printf '${contentsOf(name, n)}' > ${name}; ${name.endsWith('tool') ? `chmod +x ${name}` : ''}`,
    ),
  fc.tuple(link, fc.oneof(file, folder), fc.boolean()).map(([name, target, isAbsolute]) => {
    const text = isAbsolute ? `~/${target}` : path.relative(path.dirname(name), target) || '.';
    return `mkdir -p ${path.dirname(name)}; ln -sfn ${text} ${name}`;
  }),
);
const laterChange = fc.oneof(
  change,
  fc.oneof(file, link).map((name) => `rm -f ${name}`),
  fc.tuple(file, file).map(([a, b]) => `mv ${a} ${b}`),
);

const spelled = (name: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  fc.tuple(fc.constantFrom('~/', '../'), name).map((parts) => parts.join(''));
const using = (name: fc.Arbitrary<string>, ...templates: string[]): fc.Arbitrary<string> =>
  fc.tuple(fc.constantFrom(...templates), spelled(name)).map(([template, word]) => template.replaceAll('@', word));

const step = fc.oneof(
  using(anyPath, 'cat @', 'test -e @', 'test -f @', 'test -d @', 'test -L @', 'readlink @', 'realpath -e @', 'wc -c < @'),
  using(
    fc.oneof(folder, link),
    'ls -A @/',
    'ls -AF @/',
    'echo @/*.csv',
    'cat @/*.csv',
    'find @/ -maxdepth 1 -type f | sort',
    '(cd @ && pwd -P)',
  ),
  using(folder, 'PYTHONPATH=@ python3 -B -c "import m"', 'PATH=@:$PATH tool', 'mkdir @', 'rmdir @', 'true > @/new'),
  using(
    file,
    '@',
    'test -s @',
    'echo more >> @ && cat @',
    'echo new > @ && cat @',
    '(set -C; : > @)',
    'unlink @',
    'mv @ @.old && cat @.old',
    'ln -s @ own && cat own',
  ),
  using(fc.constantFrom('data/sub', 'project/build', 'project/data'), 'find @ | sort', 'mv @ @.old && cat @.old/*'),
);

const scenario = fc.record({
  start: fc.array(change, { minLength: 30, maxLength: 40 }),
  shards: fc.array(fc.array(step, { minLength: 8, maxLength: 12 }), { minLength: SHARDS, maxLength: SHARDS }),
  changes: fc.array(fc.array(laterChange, { minLength: 4, maxLength: 8 }), { minLength: 2, maxLength: 2 }),
});
type Scenario = typeof scenario extends fc.Arbitrary<infer Value> ? Value : never;

/** The dot of a hidden name outside the project. */
const HIDDEN_IN_HOME = /(?<!project\/[\w./]*)\.(?=cache|config|hidden|link)/g;

/** Yields each run beside its local control. */
async function* runsOf({ start, shards, changes }: Scenario, grid: Grid, flags: string) {
  const program = (steps: readonly string[]): string => steps.map((each) => `{ ${each}; } 2>/dev/null; echo "$?"\n`).join('');
  const files: TreeFiles = {
    // The CLI refuses a command that reads most of a home folder.
    ...Object.fromEntries(Array.from({ length: 25 }, (_, n) => [`other-${n}`, null])),
    'project/.gitignore': 'build/\n*.py\n',
    ...Object.fromEntries(shards.map((steps, n) => [`project/${n}.sh`, program(steps)])),
  };
  const { shell } = await capturedHome(files, grid);
  for (const edits of [start, ...changes]) {
    await shell(`set +e; cd; ${edits.join('\n')}`);
    const each = 'cd ~/project; sh $n.sh; cd /; rm -rf ~; cp -a $HOME.kept ~';
    const local = await shell(`cp -a ~ $HOME.kept; for n in $(seq 0 ${SHARDS - 1}); do ${each}; done; rm -rf $HOME.kept`);
    expect(local.code, local.stderr).toBe(0);
    // The programs write files outside the project, and links that lead there, which no result can hold.
    const run = await shell(`corpgrid run ${flags} --output none --array 0-${SHARDS - 1} -- sh {index}.sh`);
    yield { ...run, local: local.stdout };
  }
}

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2 })).device]);
});
afterAll(() => grid.end());

it('every captured run prints what the local run prints, without a warning', LONG, async () => {
  const property = fc.property(scenario, async (generated) => {
    for await (const { code, stdout, warnings, local, stderr } of runsOf(generated, grid, '--capture'))
      expect({ code, stdout, warnings }, stderr).toEqual({ code: 0, stdout: local, warnings: [] });
  });
  await fc.assert(property, { numRuns: HOMES, endOnFailure: true });
});

it('a failed write into a folder that the command has moved is no miss', async () => {
  const { shell } = await capturedHome({ 'data/sub/a': '1' }, grid);
  const run = await shell("corpgrid run --output none -- sh -c 'mv ../data/sub ../data/old; echo >> ../data/sub/a || cat ../data/old/a'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '1' });
});

it('a plain run that walks its project does not enter a link to another folder', async () => {
  const { shell } = await capturedHome({ 'data/a.csv': '', 'project/b.csv': '', 'project/data': '-> ../data' }, grid);
  const run = await shell("corpgrid run -- find . -name '*.csv'");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: './b.csv\n' });
});

it.for(['cat da*/../b.csv', 'test -L dat$(echo a) && echo link', 'ls -F', 'echo 1 > dat$(echo a)/.new; cat da*/.new', 'python3 -B m.py'])(
  'a plain run gets a link that leaves its project for `%s`',
  async (script) => {
    const files = { 'data/n.py': 'print(3)', 'b.csv': '1', 'project/b.csv': '2', 'project/m.py': 'import data.n', 'project/go.sh': script };
    const { shell } = await capturedHome({ ...files, 'project/data': '-> ../data' }, grid);
    const run = await shell('corpgrid run -- sh go.sh');
    expect(run, run.stderr).toMatchObject({ code: 0, stdout: (await shell('sh go.sh')).stdout });
  },
);

it('a plain run gets its own files behind a link to a folder', async () => {
  const { shell } = await capturedHome({ 'data/a.txt': '1', 'data/b.txt': '2', 'project/data': '-> ../data' }, grid);
  const run = await shell("corpgrid run --each 'data/*.txt' -- cat {file}");
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: '12', trials: 0 });
});

it('a plain run needs no repair for a link that it does not use', async () => {
  const { shell } = await capturedHome({ data: null, 'project/data': '-> ../data', 'project/m.py': 'import json' }, grid);
  const run = await shell('corpgrid run -- sh -c "python3 m.py; find . -type l; cat *.py"');
  expect(run, run.stderr).toMatchObject({ code: 0, stdout: './data\nimport json', trials: 0 });
  expect((await shell('ls')).stdout).toBe('data\nm.py\n');
});

it('every plain run prints what the local run prints or fails, and few fail', LONG, async () => {
  const failures: string[] = [];
  let runs = 0;
  // A plain job has no caches of the home folder, and asks before it sends other hidden paths of it.
  const visible = scenario.map((generated): Scenario => JSON.parse(JSON.stringify(generated).replaceAll(HIDDEN_IN_HOME, 'dot-')));
  const property = fc.property(visible, async (generated) => {
    for await (const { code, stdout, warnings, local, stderr } of runsOf(generated, grid, '')) {
      runs += 1;
      if (code === 1) failures.push(stderr);
      else expect({ code, stdout, warnings }, stderr).toEqual({ code: 0, stdout: local, warnings: [] });
    }
  });
  await fc.assert(property, { numRuns: HOMES, endOnFailure: true });
  expect(failures.length, failures.join('\n')).toBeLessThanOrEqual(Math.ceil(runs / 20));
});
