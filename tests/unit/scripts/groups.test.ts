import { existsSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

import { ALONE, filesOf, GROUPS, groupsCalledFor } from '../../../scripts/testing/groups.ts';
import { select, testFiles } from '../../../scripts/testing/selection.ts';

const all = testFiles();

describe('the groups of slow tests', () => {
  it('and the nightly run have every file, and share only one cheap file of each group', () => {
    const nightly = select(['--nightly']).files;
    const groups = GROUPS.map(({ name }) => select(['--full', '--group', name]).files);
    expect([...new Set([...nightly, ...groups.flat()])].sort()).toEqual(all);
    expect(groups.map((files) => files.filter((file) => nightly.includes(file)))).toEqual(
      GROUPS.map((group) => [`tests/${group.nightly}.slow.test.ts`]),
    );
    expect(new Set(groups.flat()).size).toBe(groups.flat().length);
    expect(select(['--full']).files).toEqual(all);
  });

  it('name only files and folders that exist', () => {
    const alternatives = (glob: string): string[] =>
      /\{([^}]*)\}/
        .exec(glob)?.[1]
        .split(',')
        .flatMap((each) => alternatives(glob.replace(/\{[^}]*\}/, each))) ?? [glob];
    const globs = [...ALONE, ...GROUPS.flatMap(({ files }) => files)].flatMap(alternatives);
    expect(globs.filter((glob) => filesOf({ files: [glob] }, all).length === 0)).toEqual([]);
    expect(GROUPS.flatMap(({ sources }) => sources).filter((source) => !existsSync(path.join(ROOT, source)))).toEqual([]);
  });

  it.each([
    ['agent/builds/pack-build.ts', ['emulation', 'environments']],
    ['agent/builds-of-others.ts', []],
    ['package-lock.json', ['installations']],
    ['agent/sandbox/self-test.ts', ['emulation', 'programs']],
    ['tests/integration/photos.slow.test.ts', ['programs']],
  ])('are called for by a change of %s: %j', (file, names) => {
    expect(groupsCalledFor([file]).map(({ name }) => name)).toEqual(names);
  });

  it('can be joined, narrowed by a path, and divided into parts', () => {
    const flags = ['--nightly', '--group=models', '--group', 'programs'];
    const parts = [1, 2, 3].flatMap((part) => select([...flags, `--part=${part}/3`]).files);
    expect(parts.sort()).toEqual(select(flags).files);
    const file = 'tests/integration/builds/conda.slow.test.ts';
    expect(select(['--nightly', 'builds/conda', '-t', 'a name'])).toEqual({
      isFull: true,
      files: [file],
      hasPython: false,
      vitestArgs: [file, '-t', 'a name'],
    });
  });

  it('refuse an unknown name, commit or path', () => {
    expect(() => select(['--nightly', 'builds/conda', 'builds/pypi'])).toThrow('No selected test file has "builds/pypi"');
    expect(() => select(['--group', 'model'])).toThrow('The groups are emulation, installations, models, programs, environments.');
    expect(() => select(['--changed-since', 'no-such-branch'])).toThrow('This clone has no commit "no-such-branch"');
  });
});
