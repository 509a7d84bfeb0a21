import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { escapeGlob, globMatcher, literalOf } from '#runtime/files/glob.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';

it.each([
  ['*.txt', ['a.txt', 'größe 3.txt'], ['a.TXT', 'sub/a.txt', '.hidden.txt', 'a.txt.bak']],
  ['./out/**', ['out/a', 'out/b/c'], ['other/a', 'out/.git/config']],
  ['**/*.{png,jp{e,}g}', ['a.png', 'x/y/a.jpeg', 'x/a.jpg'], ['a.gif']],
  ['part-[0-9][!a]?', ['part-1bc'], ['part-1ac', 'part-xbc', 'part-1b']],
  ['.*', ['.env'], ['env']],
  ['{print}', ['{print}'], ['print']],
  ['a\\*', ['a*'], ['ab']],
])('%s', (pattern, matching, others) => {
  expect([...matching, ...others].filter(globMatcher([pattern]))).toEqual(matching);
});

it('can ignore letter case in the parts that have wildcards', () => {
  expect(['in/A.JPG', 'IN/a.jpg'].filter(globMatcher(['in/*.jpg'], { ignoresCase: true }))).toEqual(['in/A.JPG']);
});

it('matches an escaped path exactly, whatever characters it has', async () => {
  const name = fc
    .string({ unit: fc.constantFrom(...Array.from('ab.*?[]{},!\\/ ü')), minLength: 1 })
    .filter((text) => pathProblem(text) === null);
  await fc.assert(
    fc.property(name, name, (one, other) => {
      expect(literalOf(escapeGlob(one))).toBe(one);
      expect([one, other].map(globMatcher([escapeGlob(one)]))).toEqual([true, one === other]);
    }),
  );
});

it('ends on patterns that make a backtracking matcher run for years', () => {
  expect(globMatcher([`${'*a'.repeat(100)}*b`])('a'.repeat(255))).toBe(false);
  expect(globMatcher([`${'**/a/'.repeat(30)}b`])(`${'a/'.repeat(60)}c`)).toBe(false);
  expect(globMatcher(['{a,b}'.repeat(200)])('c')).toBe(false);
});
