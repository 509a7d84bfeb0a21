import { expect, it } from 'vitest';

import { matchSources } from '#actors/job/sources/source-shards.ts';

function filesOf(names: readonly string[], links: Record<string, string>) {
  const entries = [
    ...names.map((path) => ({ type: 'file', path, size: 1 })),
    ...Object.entries(links).map(([path, target]) => ({ type: 'link', path, target })),
  ];
  return entries.map((entry) => ({ path: entry.path, entry })) as unknown as Parameters<typeof matchSources>[0];
}

const LINKED = filesOf(['o/a.txt', 'o/s/b.txt', 'd/r/x.txt'], { 'o/c.txt': 'a.txt', 'd/l': '../o', 'd/self': '.' });

it.each([
  ['d/**/*.txt', 'd/l/a.txt d/l/c.txt d/r/x.txt'],
  ['**/a.txt', 'o/a.txt'],
  ['d/*/l/s/*', 'd/self/l/s/b.txt'],
  ['d/*/', 'd/l d/r d/self'],
  ['d/l/*/', 'd/l/s'],
])('enters the links of a source as bash does for %s', (pattern, expected) => {
  expect(matchSources(LINKED, [pattern]).map(({ path }) => path)).toEqual(expected.split(' '));
});

it('does not count what many links lead to, unless it matches', () => {
  const numbers = Array.from({ length: 1100 }, (_, n) => n);
  const names = numbers.flatMap((n) => [`out/${n}/r.csv`, `ref/${n}.fa`]);
  const links = Object.fromEntries(numbers.map((n) => [`out/${n}/ref`, '../../ref']));
  expect(matchSources(filesOf(names, links), ['out/**/*.csv'])).toHaveLength(numbers.length);
});
