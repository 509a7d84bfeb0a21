import type { JobSummary } from '#contract/api/live.ts';
import { stepsBefore } from '#contract/api/step-status.ts';

/** Places the steps of a pipeline in columns, each to the right of those that it depends on. Sizes are in pixels. */

export const BOX = { width: 216, height: 68 };
const GAP = { x: 56, y: 16 };

export interface PlacedStep {
  readonly job: JobSummary;
  readonly x: number;
  readonly y: number;
}

export interface StepLayout {
  /** In reading order: by column, then by row. */
  readonly steps: readonly PlacedStep[];
  /** `path` is SVG path data. `hasFiles` is false if the later step only waits. */
  readonly edges: readonly { readonly key: string; readonly path: string; readonly hasFiles: boolean }[];
  readonly width: number;
  readonly height: number;
}

export function layOutSteps(jobs: readonly JobSummary[]): StepLayout {
  const columns = new Map<JobSummary, number>();
  function columnOf(job: JobSummary): number {
    const column = columns.get(job) ?? Math.max(-1, ...stepsBefore(job, jobs).map(columnOf)) + 1;
    columns.set(job, column);
    return column;
  }
  const placed = new Map<JobSummary, PlacedStep>();
  const rows: number[] = [];
  for (const job of jobs.toSorted((a, b) => columnOf(a) - columnOf(b))) {
    const column = columnOf(job);
    const row = rows[column] ?? 0;
    rows[column] = row + 1;
    placed.set(job, { job, x: column * (BOX.width + GAP.x), y: row * (BOX.height + GAP.y) });
  }
  const steps = [...placed.values()];
  const edges = steps.flatMap((to) =>
    stepsBefore(to.job, jobs).flatMap((job) => {
      const from = placed.get(job);
      return from === undefined
        ? []
        : { key: `${job.id} ${to.job.id}`, path: pathOf(from, to), hasFiles: to.job.from?.includes(job.id) === true };
    }),
  );
  return { steps, edges, width: rows.length * (BOX.width + GAP.x) - GAP.x, height: Math.max(...rows) * (BOX.height + GAP.y) };
}

/** An edge that skips columns runs in the gap below its first step's row, where it crosses no box. */
function pathOf(from: PlacedStep, to: PlacedStep): string {
  const curve = (x: number, y: number, endY: number): string => `C${x + GAP.x / 2} ${y} ${x + GAP.x / 2} ${endY} ${x + GAP.x} ${endY}`;
  const x = from.x + BOX.width;
  const y = from.y + BOX.height / 2;
  const endY = to.y + BOX.height / 2;
  if (to.x === x + GAP.x) return `M${x} ${y}${curve(x, y, endY)}`;
  const lane = from.y + BOX.height + GAP.y / 2;
  return `M${x} ${y}${curve(x, y, lane)}H${to.x - GAP.x}${curve(to.x - GAP.x, lane, endY)}`;
}
