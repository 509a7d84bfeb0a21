import { readFileSync } from 'node:fs';
import path from 'node:path';

import { z } from 'zod';

import { reaches } from '../benchmark.ts';

export const RUNS_FILE = path.join(import.meta.dirname, 'runs.json');

/** The stored output of one run of a benchmark. */
export const StoredRun = z.strictObject({
  bench: z.string(),
  options: z.strictObject({
    quick: z.literal(true).optional(),
    part: z.string().optional(),
    trace: z.string().optional(),
    machines: z.string().optional(),
    /** The commit of the other checkout. */
    against: z.string().optional(),
  }),
  machine: z.string(),
  origin: z.strictObject({ date: z.iso.date(), commit: z.string(), uncommittedChanges: z.boolean() }),
  /** The figures and the ratios, by the labels that the benchmark prints. */
  figures: z.record(z.string(), z.number()),
  targets: z.record(z.string(), z.union([z.strictObject({ atMost: z.number() }), z.strictObject({ atLeast: z.number() })])),
  /** The baselines that could not run. */
  absent: z.array(z.string()),
});
export type StoredRun = z.infer<typeof StoredRun>;

/** Sorted by benchmark, and then from the newest to the oldest. */
export function readRuns(file = RUNS_FILE): StoredRun[] {
  return z.array(StoredRun).parse(JSON.parse(readFileSync(file, 'utf8')));
}

/** A target without a figure counts as missed. */
export function isMissed(run: StoredRun, label: string): boolean {
  const target = run.targets[label];
  const value = run.figures[label];
  return target !== undefined && (value === undefined || !reaches(value, target));
}
