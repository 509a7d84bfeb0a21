import { resultTimeoutMs } from '#contract/agent/agent-link.ts';
import { dayStart } from '#contract/api/usage-totals.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { isPrivateJob } from '#contract/jobs/private-job.ts';

import type { Candidate } from '../claims.ts';
import type { Interruptions } from '../rows.ts';

/**
 * How much time an attempt counts for. Both stores apply these rules in the transaction that ends the attempt, so it counts exactly once
 * (decision 0082). An attempt is counted when it leaves the state `leased`. If it was counted as lost and then has a `Result`, the loss is
 * reversed, and likewise when it is adopted (leased again, because its disconnected device has returned with it). Suspended time counts as
 * neither used nor lost.
 */

/** Time that a device spent on a job. It is multiplied by the job's cores and GPUs when it is added to the totals. */
export interface TimeEntry {
  readonly job: string;
  readonly device: string;
  readonly at: number;
  /** The number of shards on which the device voted. */
  readonly shards: number;
  readonly usedMs: number;
  /** Negative if it reverses an earlier entry. */
  readonly lostMs: number;
}

/** How an attempt left the state `leased` without a counted vote. */
export interface Stop {
  /** When it last ran. */
  readonly at: number;
  /** The attempt's suspended time before it stopped. */
  readonly suspendedMs?: number | undefined;
  /** The attempt's run time at its last checkpoint. */
  readonly checkpointMs?: number | undefined;
  /** The attempt was interrupted by its machine or by another attempt's result. Failures and cancellations are not interruptions. */
  readonly isInterruption: boolean;
  /** The run time that its agent measured. */
  readonly seconds?: number | undefined;
}

/** The final report of an attempt that may have been counted already: a vote, or the measured failure of a suspect attempt. */
export interface Result extends Pick<Stop, 'at' | 'seconds'> {
  /** 1 for a vote. */
  readonly shards: 0 | 1;
}

export interface CountedAttempt {
  readonly device: string;
  readonly leasedAt: number;
  /** The attempt was leased into a device's queue, so the lease does not tell whether or when it started. */
  readonly queued?: boolean | undefined;
  /** The usage that was counted for the attempt when it stopped. */
  counted?: Pick<TimeEntry, 'usedMs' | 'lostMs'> | undefined;
}

/** The jobs with a lease into a device's queue. All leases of such a job in this claim count as queued, because they may share a row. */
export function queuedJobs(leases: readonly { readonly candidate: Candidate; readonly queued?: true }[]): ReadonlySet<string> {
  return new Set(leases.flatMap(({ queued, candidate }) => (queued === true ? candidate.job : [])));
}

export function stopOf({ suspendedAt, suspendedMs }: Interruptions, at: number, isInterruption: boolean): Stop {
  return { at: suspendedAt ?? at, suspendedMs, isInterruption };
}

/** Whether the attempt's run time is known or can be estimated. */
export function hasRunTime({ queued }: CountedAttempt, { seconds }: Stop): boolean {
  return queued !== true || seconds !== undefined;
}

/** @param checkpointAt when the attempt stored its last checkpoint, if it did. The work before that is not lost. */
export function entryOfStop(
  job: { readonly id: string; readonly timeLimitSeconds?: number | null | undefined } & Pick<JobSpec, 'limits' | 'worker'>,
  attempt: CountedAttempt,
  stop: Stop,
  checkpointAt: number | null,
): TimeEntry {
  const timeoutSeconds = job.timeLimitSeconds ?? job.limits.timeoutSeconds;
  // The grid may have been down for much longer than an attempt can run.
  const ms = Math.min(runTime(attempt, stop), resultTimeoutMs({ ...job.limits, timeoutSeconds }, job.worker));
  const savedMs = checkpointAt === null ? 0 : (stop.checkpointMs ?? checkpointAt - attempt.leasedAt - (stop.suspendedMs ?? 0));
  const usedMs = stop.isInterruption ? Math.min(ms, Math.max(0, savedMs)) : ms;
  return { job: job.id, device: attempt.device, at: timeOfStop(attempt, ms), shards: 0, usedMs, lostMs: ms - usedMs };
}

export function entriesOfResult(job: string, attempt: CountedAttempt, result: Result): TimeEntry[] {
  const { device, counted: { usedMs, lostMs } = { usedMs: 0, lostMs: 0 } } = attempt;
  const rest = { job, device, at: result.at, shards: result.shards, usedMs: Math.max(0, runTime(attempt, result) - usedMs), lostMs: 0 };
  return lostMs === 0 ? [rest] : [rest, { job, device, at: timeOfStop(attempt, usedMs + lostMs), shards: 0, usedMs: 0, lostMs: -lostMs }];
}

/** Reverses what an adopted attempt was counted for when it became silent. */
export function entriesOfAdoption(job: string, attempt: CountedAttempt, { usedMs, lostMs } = { usedMs: 0, lostMs: 0 }): TimeEntry[] {
  const ms = usedMs + lostMs;
  return ms === 0 ? [] : [{ job, device: attempt.device, at: timeOfStop(attempt, ms), shards: 0, usedMs: -usedMs, lostMs: -lostMs }];
}

/** One entry for each job, device and day. A private job gets none, because its request to a model counts as tokens. */
export function mergeEntries(entries: readonly TimeEntry[]): TimeEntry[] {
  const groups = Map.groupBy(
    entries.filter(({ job }) => !isPrivateJob(job)),
    ({ job, device, at }) => `${job} ${dayStart(at)} ${device}`,
  );
  return Array.from(groups.values(), (group) =>
    group.reduce((a, b) => ({
      job: a.job,
      device: a.device,
      at: Math.max(a.at, b.at),
      shards: a.shards + b.shards,
      usedMs: a.usedMs + b.usedMs,
      lostMs: a.lostMs + b.lostMs,
    })),
  );
}

/** A device cannot claim more time than it held the lease. */
function runTime({ leasedAt }: CountedAttempt, { at, seconds = Infinity, suspendedMs = 0 }: Omit<Stop, 'isInterruption'>): number {
  return Math.max(0, Math.min(at - leasedAt - suspendedMs, seconds * 1_000));
}

/** Derived from what the attempt stores, so that a reversal falls on the same day. */
function timeOfStop({ leasedAt }: CountedAttempt, ms: number): number {
  return leasedAt + Math.round(ms);
}
