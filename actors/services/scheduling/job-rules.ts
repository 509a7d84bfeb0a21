import { MAX_SUSPENSION_MS } from '#contract/agent/agent-link.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { continuesOnFailure, type JobSpec } from '#contract/jobs/job-spec.ts';
import { usesCountedResources } from '#contract/jobs/requirements.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';

import { MINUTE_MS } from './estimates.ts';

/** A lost connection that resumed at once is no suspension that a program could notice. */
const MIN_NOTICED_MS = 1_000;
/** Shells and the dynamic loader end with this code if a command or a library is missing. */
const NOT_FOUND = 127;
/** Exit code 127 means a missing program only within this time. A longer shard would cost too much to try on every machine. */
const MAX_NOT_FOUND_SECONDS = 10;

interface ReportedFailure {
  readonly failure?: ShardFailure | undefined;
  readonly seconds?: number | undefined;
}

/** Whether callers wait for the job's attempts, which therefore move at once instead of being suspended. */
export function isInteractive(spec: JobSpec): boolean {
  return (spec.deployment ?? spec.open?.calls) !== undefined || policyOf(spec).hasCallers;
}

/** Whether two attempts of a shard may run at once on purpose. */
export function allowsCopies(spec: JobSpec): boolean {
  return spec.copies !== false && !hasEffects(spec) && !usesCountedResources(spec) && !isInteractive(spec) && spec.build === undefined;
}

/** Whether a shard whose program has failed may run again without the submitter's request. */
export function allowsRepetition(spec: JobSpec): boolean {
  return !isInteractive(spec) && (!hasEffects(spec) || spec.maxFailures > 1);
}

/** Whether the job's only side effects are calls of the grid's models. Its shards then make room for the models that they wait for. */
export function yieldsToModels(spec: JobSpec): boolean {
  return spec.network?.grid === true && allowsRepetition({ ...spec, network: { ...spec.network, grid: false } });
}

/**
 * Whether another machine may repeat the shard to see whether the first machine is at fault. A job's limits and objects are the same
 * everywhere. Modules and kernels use nothing that is installed on a machine, and placement backs off from their failures unless their job
 * continues on failure.
 */
export function mayBeMachineFault(spec: JobSpec, { failure }: ReportedFailure): boolean {
  if (spec.build !== undefined || isInteractive(spec) || (spec.kind !== 'process' && !continuesOnFailure(spec))) return false;
  if (failure?.limit !== undefined || ['limit', 'transfer', 'damaged-object'].includes(failure?.cause ?? 'other')) return false;
  return allowsRepetition(spec) || failure?.startError !== undefined;
}

/** Whether the machine lacks the program, a library of it, or a command at the start of a script. */
export function lacksProgram(spec: JobSpec, { failure, seconds = 0 }: ReportedFailure): boolean {
  // A file of the job is missing on every machine.
  if (failure?.startError === 'ENOENT') return !(Array.isArray(spec.run) && /^[^/]+\//.test(spec.run[0] ?? ''));
  // The script may have had its effects before the missing command.
  return !hasEffects(spec) && failure?.exitCode === NOT_FOUND && seconds <= MAX_NOT_FOUND_SECONDS;
}

/** Whether a suspension may have caused a failure. It makes a program's own timeout pass earlier, by as much as it has lasted. */
export function followsSuspension(suspendedMs: number, sinceResumedMs: number): boolean {
  return suspendedMs >= MIN_NOTICED_MS && sinceResumedMs <= Math.max(MINUTE_MS, suspendedMs);
}

/** Limits each suspension and their sum, so that no device can hold a shard for ever. Each ms of run time allows 6 more in the sum. */
export function isSuspendedTooLong(currentMs: number, totalMs: number, ranMs: number): boolean {
  return currentMs >= MAX_SUSPENSION_MS || totalMs >= MAX_SUSPENSION_MS + 6 * ranMs;
}
