import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { filesMatching, toolsFor } from '../../scripts/testing/find-tools.ts';
import { select } from '../../scripts/testing/selection.ts';
import { runningPythonTests, runningTests } from './running-tests.ts';

const ROOT = path.resolve(import.meta.dirname, '../..');
const NAMED_TEST = /^ {2}- `(tests\/[\w./-]+\.(?:test|contract|suite)\.ts|sdk\/python\/tests\/test_\w+\.py) › (.+)`$/;
/** The marks of promises without a quick test, and the tools that justify each. */
const MARKS = Object.entries({
  'Its test needs root.': ['namespaces', 'debootstrap', 'gnome'],
  'Its test needs Wine.': ['wine'],
  'Its test needs a virtual machine.': ['qemu', 'debian-guest'],
});

const invariants = readFileSync(path.join(ROOT, 'GUARANTEES.md'), 'utf8');
const citations = readFileSync(path.join(ROOT, 'tests/guarantees.md'), 'utf8');

/** In the index, a list item is a guarantee; the items nested in it name its tests. */
const guarantees = [...citations.matchAll(/^- (.+)((?:\n +.+)*)/gm)].map(([, text = '', nested = '']) => ({
  text,
  tests: nested.split('\n').slice(1),
}));

describe('tests/guarantees.md', () => {
  it('names the invariants of GUARANTEES.md, and states every other promise after a unique name in bold', () => {
    const unstated = guarantees.flatMap(({ text }) => (/^\*\*.+?\.\*\* \S/.test(text) ? [] : text));
    const stated = Array.from(invariants.matchAll(/^- (\*\*.+?\.\*\*)?/gm), ([, name]) => name);
    expect(unstated).toEqual(stated);
    const names = guarantees.map(({ text }) => text.split('**')[1]);
    expect(names).toEqual([...new Set(names)]);
  });

  it('names a test for every guarantee', () => {
    expect(guarantees.filter(({ tests }) => tests.length === 0 || !tests.every((line) => NAMED_TEST.test(line)))).toEqual([]);
    expect(guarantees.length).toBeGreaterThan(70);
  });

  it('names a test of npm test for every guarantee, or marks what its slow test needs', () => {
    const quick = select(['--ci']).files;
    const suites = new Set(citations.match(/tests\/\S+\.(contract|suite)\.ts/g));
    const isImported = (file: string): boolean => filesMatching([new RegExp(`/${path.basename(file)}'`)], quick).length > 0;
    const running = new Set([...quick, ...[...suites].filter(isImported)]);
    const unmet = guarantees.filter(({ text, tests }) => {
      const files = tests.map((line) => NAMED_TEST.exec(line)?.[1] ?? '');
      const [, tools] = MARKS.find(([mark]) => text.includes(mark)) ?? [];
      const hasQuickTest = files.some((file) => file.endsWith('.py') || running.has(file));
      return tools === undefined ? !hasQuickTest : hasQuickTest || !toolsFor(files).some(({ name }) => tools.includes(name));
    });
    expect(unmet).toEqual([]);
  });

  it('names only tests that run', () => {
    const named = guarantees.flatMap(({ tests }) => tests.map((line) => NAMED_TEST.exec(line) ?? []));
    const notRunning = [...Map.groupBy(named, ([, file = '']) => file)].flatMap(([file, tests]) => {
      const titlesOf = file.endsWith('.py') ? runningPythonTests : runningTests;
      const titles = existsSync(path.join(ROOT, file)) ? titlesOf(readFileSync(path.join(ROOT, file), 'utf8')) : [];
      return tests.filter(([, , title = '']) => !titles.includes(title)).map(([line]) => line);
    });
    expect(notRunning).toEqual([]);
  });
});

it('runningPythonTests leaves out disabled tests', () => {
  const tests = [
    '@pytest.mark.timeout(1)\ndef test_a():',
    '@pytest.mark.skip\ndef test_b():',
    '# def test_c():',
    'def test_d():\n    pytest.xfail()',
  ];
  expect(runningPythonTests(tests.join('\n\n\n'))).toEqual(['test_a']);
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
