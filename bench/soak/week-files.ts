import assert from 'node:assert/strict';
import path from 'node:path';

import { shellWord } from '#runtime/os/shell-word.ts';
import { changingTree, describeScript } from '#tests/support/changing-tree.ts';
import { writeTree } from '#tests/support/environments.ts';

import type { Compare, Person } from './week-person.ts';

/** Work with many files, or with files outside the project. Each result is compared with that of a local run. */

const RUN = 'corpgrid run --pool office --memory 64M';
const DOCUMENTS = 2_000;
/** Enough for a tree to be stored as parts. */
const PROJECT_FILES = 1_200;
const RUNS_PER_DAY = 2;

/** One shard and one output for each of thousands of files. */
export async function sortDocuments(person: Person, compare: Compare): Promise<void> {
  const textOf = (n: number): string => Array.from({ length: 50 }, (_, line) => `${(n * line) % 9973}\n`).join('');
  const files = Object.fromEntries(Array.from({ length: DOCUMENTS }, (_, n) => [`in/${n}.txt`, textOf(n)]));
  writeTree(path.join(person.folder, '../documents'), { ...files, local: null });
  const sh = (script: string): Promise<string> => person.sh(`cd ../documents; ${script}`);
  await sh(`${RUN} --no-workdir --each 'in/*' --output '*.sorted' -- sort -n -o {name}.sorted {file}`);
  await sh('cd in; for name in *; do sort -n -o ../local/$name.sorted $name; done');
  const digest = 'sha256sum *.sorted | sha256sum';
  compare('the sorted documents', await sh(`cd results; ${digest}`), await sh(`cd local; ${digest}`));
  person.shardsReceived += DOCUMENTS;
}

/** Returns a day's work, in which shards describe a project after random changes: its names, contents, modes, links and times. */
export function editedProject(person: Person, compare: Compare): () => Promise<void> {
  const change = changingTree(path.join(person.folder, '../edited/tree'), 1, PROJECT_FILES, 1_000);
  const command = `sh -c ${shellWord(`cd tree; ${describeScript('%Ts')} | sha256sum`)}`;
  const sh = (script: string): Promise<string> => person.sh(`cd ../edited; ${script}`);
  return async () => {
    for (let run = 0; run < RUNS_PER_DAY; run++) {
      const changes = [change(), change(), change()].join(', ');
      compare(`the project after ${changes}`, await sh(`${RUN} --array 1-2 -- ${command}`), await sh(`${command}; ${command}`));
      person.shardsReceived += 2;
    }
  };
}

/** Returns a day's work on a program that needs a git-ignored build, a variable, and a library in the home folder that changes daily. */
export function capturedProject(person: Person, compare: Compare): (day: number) => Promise<void> {
  const home = path.join(person.folder, '../home');
  writeTree(home, {
    'lib/area.c': 'int area(int side) { return DAY * side * side; }',
    'project/.gitignore': 'build/',
    'project/build': null,
    'project/main.c': `#include <stdio.h>
#include <stdlib.h>
int area(int);
int main(int count, char **args) { printf("%d %s\\n", area(atoi(args[1])), getenv("UNIT")); }`,
  });
  const profile = `export HOME=${shellWord(home)} UNIT=acres; cd ~/project`;
  let hasRun = false;
  return async (day) => {
    const local = await person.sh(`${profile}
      cc -DDAY=${day} -shared -fPIC -o ~/lib/libarea.so ~/lib/area.c
      cc -o build/area main.c -L ~/lib -larea -Wl,-rpath,"$HOME/lib"
      for side in 1 2 3; do build/area $side; done`);
    // The variables of whoever runs the benchmark are not part of the project.
    const variables = ['HOME', 'PATH', 'UNIT', 'CORPGRID_URL', 'CORPGRID_KEY', 'CORPGRID_CREDENTIALS'].join(' ');
    // It stays on one machine, because each further machine's copy of the system software would count as growth of the disks.
    const command = 'corpgrid run --pool servers --memory 64M --capture --array 1-3 -- build/area {index}';
    const run = person.start(`${profile}; export -n $(compgen -e); export ${variables}; ${command}`);
    compare('the captured project', await run.stdout, local);
    assert.equal(run.output().includes('trying shard'), !hasRun, 'only the first run needs a trial');
    hasRun = true;
    person.shardsReceived += 3;
  };
}
