import type { Limits } from '#contract/jobs/job-spec.ts';

/** The reasons for exceeded limits. Each names the limit, its value, and both ways to raise it. */

export function memoryReason({ memoryMiB }: Limits): string {
  return `the program exceeded its memory limit of ${memoryMiB} MiB: raise it with --memory or limits.memoryMiB`;
}

export function timeReason({ timeoutSeconds }: Limits): string {
  return `the program exceeded its time limit of ${timeoutSeconds} s: raise it with --time or limits.timeoutSeconds`;
}

export function outputReason({ outputMiB }: Limits): string {
  return `the program exceeded its output limit of ${outputMiB} MiB: raise it with --max-output or limits.outputMiB`;
}
