import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

/** An array pattern that takes its values from an array literal. The linter's `one-var` covers `let a, b`. */
const TUPLE =
  /(?:^ *|(?:const|let|else|\)|=>) \(?)\[(?<names>(?:[^[\]]|\[[^[\]]*\])+)\](?:: .+)? = \[(?!\.\.\.)(?:(?<values>(?:[^[\]]|\[[^[\]]*\])*)\](?! *\.)|$)/;
const UNFORMATTED = /(?:prettier|oxfmt)-ignore/;
/** Tables of words, which would take a line for each word. */
const TABLES = ['actors/services/buckets/content-type.ts', 'contract/speech/languages.ts'];
const UNCHECKED = ['tests', '*/built/*', ...TABLES];

function isPacked(line: string): boolean {
  const tuple = line.includes(' = [') ? TUPLE.exec(line)?.groups : undefined;
  if (tuple === undefined) return UNFORMATTED.test(line);
  const isSwap = tuple.values?.split(', ').reverse().join(', ') === tuple.names;
  return !isSwap;
}

it.each([
  ['const [a, b] = [x[0], y];', true],
  ['let [a, b]: [A, B] = [', true],
  ['if (c) [this.a, b] = [1, 2];', true],
  ['call(); // prettier-ignore', true],
  ['[a, b] = [b, a];', false],
  ['const [a, b] = [x, y].map(f);', false],
  ['const [a, b] = [...set];', false],
  ['const pairs: [A, B][] = [];', false],
])('`%s` is packed: %s', (line, expected) => {
  expect(isPacked(line)).toBe(expected);
});

it('the source joins no declarations, and hides no code from the formatter', () => {
  const patterns = ['*.ts', '*.js', '*.mjs', '*.svelte', ...UNCHECKED.map((excluded) => `:!${excluded}`)];
  const files = execFileSync('git', ['ls-files', ...patterns], { cwd: ROOT, encoding: 'utf8' })
    .trim()
    .split('\n');
  expect(files).toContain('contract/routes/jobs.ts');
  const packed = files.flatMap((file) => {
    const lines = readFileSync(path.join(ROOT, file), 'utf8').split('\n');
    return lines.filter(isPacked).map((line) => `${file}: ${line.trim()}`);
  });
  expect(packed).toEqual([]);
});
