import { readFileSync } from 'node:fs';
import path from 'node:path';

import { z } from 'zod';

import { reaches } from '../benchmark.ts';

export const RUNS_FILE = path.join(import.meta.dirname, 'runs.json');

/** Only a transcribed value can be a range: the lowest and the highest result of several runs. */
const Value = z.union([z.number(), z.tuple([z.number(), z.number()])]);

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
  origin: z.discriminatedUnion('kind', [
    z.strictObject({ kind: z.literal('saved'), date: z.iso.date(), commit: z.string(), uncommittedChanges: z.boolean() }),
    // Copied from published results. The notes, in Markdown, have what was published only as a summary of several figures.
    z.strictObject({ kind: z.literal('transcribed'), notes: z.array(z.string()) }),
  ]),
  /** The figures and the ratios, by the labels that the benchmark prints. */
  figures: z.record(z.string(), Value),
  targets: z.record(z.string(), z.union([z.strictObject({ atMost: z.number() }), z.strictObject({ atLeast: z.number() })])),
  /** The baselines that could not run. */
  absent: z.array(z.string()),
});
export type StoredRun = z.infer<typeof StoredRun>;

/** Sorted by benchmark, and then from the newest to the oldest. */
export function readRuns(file = RUNS_FILE): StoredRun[] {
  return z.array(StoredRun).parse(JSON.parse(readFileSync(file, 'utf8')));
}

/** One value, both ends of a range, or nothing if the run lacks the figure. */
export function valuesOf(run: StoredRun, label: string): number[] {
  return [run.figures[label] ?? []].flat();
}

/** A target without a figure counts as missed. */
export function isMissed(run: StoredRun, label: string): boolean {
  const target = run.targets[label];
  const values = valuesOf(run, label);
  if (target === undefined) return false;
  return values.length === 0 || values.some((value) => !reaches(value, target));
}
