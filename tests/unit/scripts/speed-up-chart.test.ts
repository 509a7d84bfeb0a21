import { expect, it } from 'vitest';

import { readRuns, type StoredRun } from '#bench/results/runs.ts';

import { speedUpChart } from '../../../scripts/docs/speed-up-chart.ts';

function fleetRun(seconds: number, options: StoredRun['options']): StoredRun {
  const figures = { 'fleet.seconds': seconds };
  return {
    bench: 'speed-up',
    options,
    machine: 'a Xeon',
    origin: { date: '2027-01-01', commit: 'abc', uncommittedChanges: false },
    figures,
    targets: {},
    absent: [],
  };
}

it('plots the newest full run, and marks its slots as simulated', () => {
  const lines = speedUpChart([fleetRun(10, { quick: true }), fleetRun(1_250, {}), ...readRuns()]);
  expect(lines).toContainEqual(expect.stringMatching(/^<circle cx="500" cy="190" r="5" fill="#fff".*>16×<.*10,000 documents/));
});

it('names the benchmark whose run is missing', () => {
  expect(() => speedUpChart(readRuns().filter(({ bench }) => bench !== 'speed-up'))).toThrow('npm run bench -- speed-up --save');
});
