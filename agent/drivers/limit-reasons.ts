import type { LimitName, ShardFailure } from '#contract/jobs/failure.ts';
import { Limits } from '#contract/jobs/spec/limits.ts';

/** The reasons for exceeded limits. Each names the limit, its value, and both ways to raise it. */

const ADVICE = {
  memoryMiB: ['--memory', 'split the work into more shards'],
  timeoutSeconds: ['--time', 'split the work into more shards'],
  outputMiB: ['--max-output', 'compress the output, or split the work into more shards'],
  processes: ['--processes', 'start fewer at a time'],
  scratchMiB: ['--scratch', 'delete temporary files earlier, or split the work into more shards'],
} as const;

/** How to raise a limit from `value`, or what to do instead if the job spec allows no higher one. */
export function raiseAdvice(limit: keyof Limits, value: number): string {
  const [flag, instead] = ADVICE[limit];
  return Limits.shape[limit].safeParse(value + 1).success
    ? `raise it with ${flag} or limits.${limit}`
    : `${instead} (this limit is the maximum)`;
}

export function exceeded(name: LimitName, value: number, needed?: number): Pick<ShardFailure, 'cause' | 'limit'> {
  return { cause: 'limit', limit: { name, value, ...(needed !== undefined && { needed }) } };
}

export function memoryReason({ memoryMiB }: Limits): string {
  return `the program exceeded its memory limit of ${memoryMiB} MiB: ${raiseAdvice('memoryMiB', memoryMiB)}`;
}

export function timeReason({ timeoutSeconds }: Limits): string {
  return `the program exceeded its time limit of ${timeoutSeconds} s: ${raiseAdvice('timeoutSeconds', timeoutSeconds)}`;
}

export function outputReason({ outputMiB }: Limits): string {
  return `the program exceeded its output limit of ${outputMiB} MiB: ${raiseAdvice('outputMiB', outputMiB)}`;
}
