import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, beforeEach, expect, it } from 'vitest';

import type { Findings } from '#bench/benchmark.ts';
import { readRuns, type StoredRun } from '#bench/results/runs.ts';
import { describeRun, saveRun } from '#bench/results/save.ts';

import { benchmarksPage } from '../../../scripts/docs/benchmarks.ts';

const FINDINGS: Findings = {
  figures: { seconds: 3, lostMs: Infinity },
  ratios: { ofPeer: 0.5 },
  targets: { seconds: { atMost: 2 }, lostMs: { atMost: 1 }, ofPeer: { atLeast: 0.5 } },
  absent: { peer: '/home/ana/peer is missing' },
};
const context = describeRun('office', { trace: '/home/ana/week.csv' });
const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-runs-'));
const file = path.join(folder, 'runs.json');

beforeEach(() => writeFileSync(file, '[]'));
afterAll(() => rmSync(folder, { recursive: true }));

it('publishes a saved run with its origin and its misses, and without local paths', () => {
  saveRun(context, FINDINGS, file);
  const page = benchmarksPage(readRuns(file)).join('\n');
  expect(page).toMatch(/`office --trace week.csv` on \d+ cores of .+ _Saved on \d{4}-\d\d-\d\d at commit [\da-f]{7}/);
  expect(page).toContain('| `seconds` | **3** | at most 2 |');
  expect(page).toContain('| `ofPeer` | 0.5 | at least 0.5 |');
  expect(page).toContain('| `lostMs` | **no result** | at most 1 |');
  expect(page).toContain('| baseline peer | **not run** |');
  expect(JSON.stringify(readRuns(file))).not.toContain('/home/ana');
});

it('replaces only the runs whose work the new one repeats', () => {
  const save = (options: StoredRun['options']): void => saveRun({ ...context, options }, FINDINGS, file);
  const stored = (): unknown[] => readRuns(file).map(({ options }) => options);
  const different = [{ against: '1e7e9e61d' }, {}, { part: '1/2' }, { part: '2/2' }, { trace: 'week.csv' }, { quick: true }] as const;
  for (const options of different) save(options);
  save({ quick: true });
  expect(stored()).toEqual(different.toReversed());
  save({});
  expect(stored()).toEqual([{}, { trace: 'week.csv' }, { against: '1e7e9e61d' }]);
  saveRun({ ...context, bench: 'sharing' }, FINDINGS, file);
  expect(stored()).toHaveLength(4);
});

it('refuses a run without a method or without figures', () => {
  expect(() => describeRun('new', {})).toThrow('new has no method text');
  expect(() => saveRun(context, { ...FINDINGS, figures: {}, ratios: {} }, file)).toThrow('measured nothing');
  expect(readRuns(file)).toEqual([]);
});
