import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { runningTests } from './running-tests.ts';

const ROOT = path.resolve(import.meta.dirname, '../..');
const NAMED_TEST = /^ {2}- `(tests\/[\w./-]+\.(?:test|contract|suite)\.ts) › (.+)`$/;

const [promises = '', citations = ''] = readFileSync(path.join(ROOT, 'GUARANTEES.md'), 'utf8').split('\n## Tests\n');

/** Under "Tests", a list item has the name of a guarantee; the items nested in it name its tests. */
const guarantees = [...citations.matchAll(/^- (.+)((?:\n +.+)*)/gm)].map(([, text, nested = '']) => ({
  text,
  tests: nested.split('\n').slice(1),
}));

describe('GUARANTEES.md', () => {
  it('starts each promise with a unique name in bold, and lists the same names under "Tests"', () => {
    const names = Array.from(promises.matchAll(/^- (?:\*\*(.+?)\.\*\* )?.+/gm), ([line, name]) => name ?? line);
    expect(guarantees.map(({ text }) => text)).toEqual(names);
    expect(names).toEqual([...new Set(names)]);
  });

  it('names a test for every guarantee', () => {
    expect(guarantees.filter(({ tests }) => tests.length === 0 || !tests.every((line) => NAMED_TEST.test(line)))).toEqual([]);
    expect(guarantees.length).toBeGreaterThan(70);
  });

  it('names only tests that run', () => {
    const named = guarantees.flatMap(({ tests }) => tests.map((line) => NAMED_TEST.exec(line) ?? []));
    const notRunning = [...Map.groupBy(named, ([, file = '']) => file)].flatMap(([file, tests]) => {
      const titles = existsSync(path.join(ROOT, file)) ? runningTests(readFileSync(path.join(ROOT, file), 'utf8')) : [];
      return tests.filter(([, , title = '']) => !titles.includes(title)).map(([line]) => line);
    });
    expect(notRunning).toEqual([]);
  });
});

describe('runningTests', () => {
  it.each([
    "it('x', () => {})",
    'test(`x`, { timeout: 1 }, () => {})',
    "describe('suite', () => it.each([1, 2])('x', () => {}))",
    "it.runIf(process.platform === 'linux').each([1])('x', () => {})",
  ])('finds the test in %s', (source) => {
    expect(runningTests(source)).toEqual(['x']);
  });

  it.each([
    "// it('x', () => {})",
    "/* it('x', () => {}) */",
    "const title = 'x'",
    "it('x')",
    "it.skip('x', () => {})",
    "it.todo('x', () => {})",
    "it.fails('x', () => {})",
    "it.skip.each([1])('x', () => {})",
    "it.skipIf(true)('x', () => {})",
    "it.runIf(false)('x', () => {})",
    "it('x', { skip: true }, () => {})",
    "it('x', (context) => context.skip())",
    "it('x', ({ skip }) => skip())",
    "describe.skip('suite', () => describe('inner', () => it('x', () => {})))",
    "describe('suite', { skip: true }, () => it('x', () => {}))",
    "it('x', () => {}); it.only('y', () => {})",
  ])('does not count the test in %s', (source) => {
    expect(runningTests(source)).not.toContain('x');
  });
});
