import path from 'node:path';

import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { ifPossible } from '#runtime/errors.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { filesPatterns } from '#sdk/client/pack/files-patterns.ts';

const NAMES = ['a', 'b', 'ab', 'a.md', 'b.txt', '.a', '.git', '1', '07', 'a b', 'ü', '(1)', 'a,b', '{a}', '[a]', '!a', '#a', '-'];
const FILES = [...NAMES, ...NAMES.flatMap((a) => NAMES.map((b) => `${a}/${b}`)), ...NAMES.map((name) => `a/.git/${name}`), 'a/b/a/a.md'];
const PIECES = ['a', 'b', '1', '.', '.md', '*', '?', '[a-b]', '[!a]', '[^a]', '[.]', '[(]', '[', ']', '{a,b}', '{,a}', '{a}', '{a/**,b}', '!', '#', ',', '-']; // prettier-ignore

function expectAsNode(pattern: string): void {
  const node = new Set(FILES.filter((file) => path.posix.matchesGlob(file, pattern)));
  const matches = globMatcher(filesPatterns([pattern]));
  expect(
    FILES.filter((file) => matches(file) !== node.has(file)),
    pattern,
  ).toEqual([]);
}

it.each(['**', '**/*.md', '**/.*/**/*.md', 'a/**', '**/a*/**', String.raw`a\*.md`, '{a,b/a}/*.{md,txt}'])(
  '%s selects the same files as in Node’s glob',
  expectAsNode,
);

it('any supported pattern selects the same files as in Node’s glob', async () => {
  const part = fc.oneof(fc.constantFrom('**', '*'), fc.string({ unit: fc.constantFrom(...PIECES), minLength: 1, maxLength: 3 }));
  const patterns = fc.array(part, { minLength: 1, maxLength: 3 }).map((parts) => parts.join('/'));
  await fc.assert(
    fc.property(
      patterns.filter((pattern) => ifPossible(() => filesPatterns([pattern])) !== undefined),
      expectAsNode,
    ),
    { numRuns: 30 },
  );
});

it('expands any number of alternatives', () => {
  expect(['1111111', '2222222', '3333333'].filter(globMatcher(filesPatterns(['{1,2}'.repeat(7)])))).toEqual(['1111111', '2222222']);
});

it.each(['*.+(txt|md)', '!(a)', '{1..9}', '{a..c}', '[[:digit:]]', 'a/../b', './a', 'a/', '/a', '{{a},b}'])(
  'refuses %s instead of selecting other files',
  (pattern) => {
    expect(() => filesPatterns([pattern])).toThrow(`the pattern ${pattern} is not supported`);
  },
);
