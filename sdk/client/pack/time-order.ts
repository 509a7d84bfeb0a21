import { CAPTURED_ROOT, captureVariable, localViewIn } from '#contract/environments/capture.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { comparePaths } from '#runtime/files/relative-path.ts';

import type { FoundFile } from './found-file.ts';

/**
 * A build tool only compares the times of files, so `cache` needs no more than their order. Files that were written without a pause, as by
 * a checkout, have one place in it. A change between two runs always follows a pause.
 */

const PAUSE_MS = 100;

type Timed = Pick<FoundFile, 'path' | 'modifiedMs'>;
type Trees = readonly (readonly Timed[])[];

/** The last time before each pause, from the earliest. */
function endsOf(files: readonly Timed[]): number[] {
  const times = files.map(({ modifiedMs }) => modifiedMs).sort((a, b) => a - b);
  return times.filter((time, n) => (times[n + 1] ?? Infinity) - time > PAUSE_MS);
}

function countBelow(sorted: readonly number[], limit: number): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((sorted[middle] ?? limit) < limit) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class TimeOrder {
  readonly #trees: Trees;
  readonly #own: readonly Timed[];
  readonly #shared: readonly Timed[];
  readonly #sharedEnds: readonly number[];
  readonly #firstCaptured: number;

  /** Call it after the job's bundles are packed. Captured files join `trees` later. */
  constructor(trees: Trees, items: readonly (Timed & { readonly tree?: { readonly files: readonly Timed[] } })[]) {
    const ownTrees = new Set<unknown>(items.map(({ tree }) => tree?.files));
    this.#trees = trees;
    this.#own = items.flatMap((item) => item.tree?.files ?? item);
    this.#shared = trees.filter((files) => !ownTrees.has(files)).flat();
    this.#sharedEnds = endsOf(this.#shared);
    this.#firstCaptured = trees.length;
  }

  /** The hash of the order of these files among themselves, and among the shared ones. */
  of(files: readonly Timed[]): string {
    const ends = endsOf(files);
    const places = files
      .toSorted((a, b) => comparePaths(a.path, b.path))
      .map(({ modifiedMs }) => [ends, this.#sharedEnds].map((each) => countBelow(each, modifiedMs - PAUSE_MS)));
    return sha256Of(Buffer.from(JSON.stringify(places)));
  }

  /** The shards' rows do not place their files among the captured ones of the project. */
  get ofJob(): string {
    const captured = this.#trees
      .slice(this.#firstCaptured)
      .flat()
      .filter(({ path }) => !path.startsWith(`${CAPTURED_ROOT}/`));
    return this.of([...this.#shared, ...captured, ...(captured.length === 0 ? [] : this.#own)]);
  }
}

interface PackedTimes {
  readonly times: ReadonlyMap<string, number>;
  readonly timeReader?: string | undefined;
  readonly timeOrder?: TimeOrder | undefined;
}

/**
 * `cache` compares no times, so those of a command that reads them go into its settings. A build tool has their order there in any job, whose
 * results a later one may reuse. Call it after all files are packed.
 */
export function withTimes(
  { timeReader, timeOrder, times: all }: PackedTimes,
  { cache, env }: Partial<JobSpec>,
  times?: ObjectRef,
): JobSpec['env'] {
  const view = localViewIn(env);
  if (timeReader === undefined || times === undefined || view === undefined) return env;
  const now = Date.now() + 1;
  const needsClock = [...all.values()].every((ms) => ms <= now) || undefined;
  const compared = timeOrder?.ofJob ?? (cache === true ? times.sha256 : undefined);
  return { ...env, ...captureVariable({ ...view, needsClock, ...(compared && { times: compared }) }) };
}
