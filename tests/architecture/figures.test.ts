import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { isMissed, readRuns, type StoredRun } from '#bench/results/runs.ts';
import { ROOT } from '#runtime/programs/locations.js';

const PERFORMANCE = 'docs/reference/performance.md';
/** A repeated figure, as in `[22 ms](benchmarks.md#function-calls "roundTripMs")`. An example in backticks is none. */
const COPY = /(?<!`)\[(?<text>[^\]]+)\]\([\w./]*benchmarks\.md#(?<bench>[\w-]+)\s+"(?<trace>trace:)?(?<label>[^"]+)"\)/g;

const read = (page: string): string => readFileSync(path.join(ROOT, page), 'utf8');

/** The stored figure, with the unit and the number of decimals of its copy. */
function writtenLike(copy: string, run: StoredRun, label: string): string {
  const unit = /[^\d]*$/.exec(copy.replaceAll('*', ''))?.[0] ?? '';
  const decimals = /\.(\d+)/.exec(copy)?.[1]?.length ?? 0;
  const divisor = label.endsWith('Ms') && unit === ' s' ? 1_000 : 1;
  const format = new Intl.NumberFormat('en', { minimumFractionDigits: decimals, maximumFractionDigits: decimals });
  return format.format(run.figures[label] / divisor) + unit;
}

/** The machine that the last table or paragraph of a text names, as in "on the Xeon". */
function namedMachine(text: string): string | undefined {
  const block = text.split('\n\n').at(-1) ?? '';
  return Array.from(block.matchAll(/\b[Oo]n\sthe\s([A-Z]\w+)/g)).at(-1)?.[1];
}

/** What to change so that a page agrees with the stored runs. Only the performance page shows missed targets in bold. */
function corrections(page: string, markdown: string, runs: readonly StoredRun[]): string[] {
  return Array.from(markdown.matchAll(COPY)).flatMap((match) => {
    const { text = '', bench, trace, label = '' } = match.groups ?? {};
    const before = markdown.slice(0, match.index);
    const place = `${page}:${before.split('\n').length}: ${label}`;
    const candidates = runs.filter((run) => run.bench === bench && label in run.figures && Boolean(run.options.trace) === Boolean(trace));
    const long = candidates.filter(({ options }) => !options.quick);
    const run = long.find(({ options }) => options.part === undefined) ?? long[0] ?? candidates[0];
    if (run === undefined)
      return [`${place}: no stored run of ${bench} has this figure; use a label from benchmarks.md, or remove the copy`];

    const figure = writtenLike(text, run, label);
    const expected = page === PERFORMANCE && isMissed(run, label) ? `**${figure}**` : figure;
    const machine = namedMachine(before);
    const found = text === expected ? [] : [`${place}: write [${expected}] instead of [${text}]`];
    if (machine !== undefined && !run.machine.includes(machine))
      found.push(`${place}: name its machine (${run.machine}), not the ${machine}`);
    return found;
  });
}

it('every figure that a page repeats equals the stored one', () => {
  const listed = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard', '*.md'], {
    cwd: ROOT,
    encoding: 'utf8',
  });
  const pages = listed.split('\0').filter((page) => page !== '' && existsSync(path.join(ROOT, page)));
  const runs = readRuns();
  expect(pages.filter((page) => read(page).match(COPY))).toEqual(expect.arrayContaining(['README.md', PERFORMANCE]));
  expect(pages.flatMap((page) => corrections(page, read(page), runs))).toEqual([]);
});

it('the performance page and the README’s summary have no figure that is not compared', () => {
  const summary = /^## Performance[^]*?(^- [^]*?)\n\n/m.exec(read('README.md'))?.[1] ?? '';
  // A table's first column describes the workload, as does a number before a hyphen.
  const rest = `${summary}\n${read(PERFORMANCE)}`.replaceAll(COPY, '').replaceAll(/^\|[^|]*|\d+-/gm, '');
  expect(summary).not.toBe('');
  expect(rest.match(/^.*\d.*$/gm) ?? [], 'write each figure as [VALUE](benchmarks.md#BENCHMARK "LABEL")').toEqual([]);
});

it('the performance page has at most 900 words', () => {
  expect(read(PERFORMANCE).match(/\S+/g)?.length).toBeLessThanOrEqual(900);
});

describe('the comparison', () => {
  const full: StoredRun = {
    bench: 'cli',
    options: {},
    machine: 'a Xeon',
    origin: { date: '2027-01-01', commit: 'abc', uncommittedChanges: false },
    figures: { runMs: 1_234, ratio: 3 },
    targets: { ratio: { atMost: 2 } },
    absent: [],
  };
  const runs: StoredRun[] = [
    { ...full, options: { quick: true }, figures: { runMs: 5 } },
    { ...full, options: { trace: 'week.csv' }, figures: { runMs: 7 } },
    full,
  ];

  it.each([
    ['[5 ms](benchmarks.md#cli "runMs")', 'write [1,234 ms] instead of [5 ms]'],
    ['[5 ms](benchmarks.md#cli "trace:runMs")', 'write [7 ms]'],
    ['[**1.2 s**](benchmarks.md#cli "runMs")', 'write [1.2 s]'],
    ['[1](benchmarks.md#cli "ratio")', 'write [**3**]'],
    ['[1](benchmarks.md#cli "renamed")', 'no stored run of cli has this figure'],
    ['| on the EPYC |\n| [1.2 s](benchmarks.md#cli "runMs") |', 'name its machine (a Xeon)'],
  ])('corrects %j', (markdown, correction) => {
    expect(corrections(PERFORMANCE, markdown, runs)).toEqual([expect.stringContaining(correction)]);
  });
});
