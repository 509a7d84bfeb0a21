import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { secondsOf } from '../../../scripts/testing/durations.ts';
import { divide, select, testFiles } from '../../../scripts/testing/selection.ts';

describe('the parts of the tests', () => {
  it.each([1, 5, 12])('have each file once, and similar lengths: %i', (count) => {
    const all = testFiles();
    const parts = divide(all, count);
    expect(parts.flat().sort()).toEqual(all);
    const lengths = parts.filter((files) => files.length > 1).map((files) => files.reduce((sum, file) => sum + secondsOf(file), 0));
    expect(Math.max(...lengths) / Math.min(...lengths)).toBeLessThan(1.2);
  });

  it('give Vitest their files, and run the Python tests once', () => {
    const parts = [select(['--full', '--part', '1/2']), select(['--part=2/2', '--full'])];
    expect(parts.flatMap(({ vitestArgs }) => vitestArgs ?? []).sort()).toEqual(testFiles());
    expect(parts.map(({ hasPython }) => hasPython)).toEqual([false, true]);
  });

  it.each(['0/2', '3/2', '1/0', '2', '1/99999'])('do not include %s', (part) => {
    expect(() => select(['--part', part])).toThrow('--part takes K/N');
  });
});

describe('the short tier', () => {
  const LONG = 'tests/integration/access/access.test.ts';

  it('has the real grids, and names the other files of --ci', () => {
    const { files, onlyInCi = [] } = select([]);
    expect(files).toEqual(expect.arrayContaining(['tests/integration/commands.test.ts', 'tests/integration/quick-start.test.ts']));
    expect(onlyInCi).toContain(LONG);
    const quick = testFiles().filter((file) => !file.endsWith('.slow.test.ts'));
    expect([...files, ...onlyInCi].sort()).toEqual(quick);
    expect(select(['--ci'])).toEqual({ isFull: false, files: quick, hasPython: true, vitestArgs: [] });
  });

  it('does not hide a file or a test that is named', () => {
    expect(select([LONG])).toEqual({ isFull: false, files: [LONG], hasPython: false, vitestArgs: [LONG] });
    expect(select(['-t', 'a name']).files).toContain(LONG);
  });
});

describe.runIf(process.platform === 'linux')('.ci/run, with a double of npm', () => {
  it.each([
    ['', '', '7 passed, 0 failed'],
    ['--full --part 1/12', '', '8 passed, 0 failed'],
    ['--full --part 11/12', '', '6 passed, 0 failed'],
    ['--full', '"tools -- --full") exit 1;;', '7 passed, 1 failed'],
    ['', '"test -- --ci") echo 9 passed, 0 failed;;', '11 passed, 0 failed'],
    ['', '*--list) exit 1;;', '0 passed, 1 failed'],
    ['--full', 'test*) exit 1;;', '3 passed, 1 failed'],
    ['--full', 'test*) echo 3 passed, 2 failed, 1 skipped; exit 1;;', '6 passed, 2 failed'],
  ])('counts its steps: %s %s', async (flags, fault, last) => {
    const folder = await temporaryFolder('ci');
    writeFileSync(path.join(folder, 'npm'), `#!/bin/sh\nshift 2; case "$*" in ${fault} test*) echo 5 passed, 0 failed;; esac`, {
      mode: 0o755,
    });
    const env = { PATH: `${folder}:/usr/bin:/bin` };
    const { stdout, status } = spawnSync(`.ci/run ${flags}`, { cwd: ROOT, env, shell: true, encoding: 'utf8' });
    expect([stdout.split('\n').at(-2), status]).toEqual([last, last.endsWith(' 0 failed') ? 0 : 1]);
  });
});
