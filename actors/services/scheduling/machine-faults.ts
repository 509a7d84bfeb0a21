import type { Ruling } from '#store/changes.ts';

import { HOUR_MS, MINUTE_MS } from './estimates.ts';

/**
 * Decides whether a machine or the program has caused a failure (decision 0091). A failure is doubted if its machine has failed more
 * often in a row than is tolerated (`onlyFails`).
 *
 *   doubted ──check──▶ doubted      a witness gets the shard: another machine, which does not keep failing
 *   doubted ──overrule──▶ overruled  a witness has completed this shard, or another one of a machine that keeps failing
 *   doubted ──uphold──▶ failed      witnesses have failed too, none is available, or the machine has completed another shard
 */

/** A machine keeps failing at this many doubted failures in a row, and this many of its shards are checked at a time. */
const FAILURE_STREAK = 3;
/** After a result, this many failures in a row are attributed to bad inputs. */
const TOLERATED_FAILURES = 5;
/** A shard that has failed on this many machines goes only to one that has completed a shard. */
const UNPROVEN_TRIES = 2;
/** Failures are upheld when no witness has worked on the job for this long. */
export const WITNESS_WAIT_MS = MINUTE_MS;
/** The wait for a proven witness, one that has completed a shard. `failingMs` applies if the doubted machines have only ever failed. */
const PROVEN_WAIT = { ms: 5 * MINUTE_MS, failingMs: 12 * HOUR_MS };
const PAUSE = { doubtedMs: 30_000, atFaultMs: 10 * MINUTE_MS, maxMs: HOUR_MS };

/** What a machine has done for one job. All fields but the first two describe the time since its last result. */
export interface MachineRecord {
  readonly hasCompleted: boolean;
  /** The number of failures in a row that are not doubted. */
  readonly tolerated: number;
  readonly failures: number;
  /** The times of the machine's first and last failure. Wall clock, ms. */
  readonly failedAt?: { readonly first: number; readonly last: number };
  readonly lacksProgram?: boolean;
  readonly wasOverruled?: boolean;
}

export const NEW_MACHINE: MachineRecord = { hasCompleted: false, tolerated: 0, failures: 0 };

export function afterResult({ tolerated }: MachineRecord): MachineRecord {
  return { hasCompleted: true, tolerated: Math.max(tolerated, TOLERATED_FAILURES), failures: 0 };
}

export function afterFailure(machine: MachineRecord, lacksProgram: boolean, at: number): MachineRecord {
  return { ...machine, failures: machine.failures + 1, failedAt: { first: machine.failedAt?.first ?? at, last: at }, lacksProgram };
}

/** The tolerance grows with upheld failures, so that a job with many bad inputs repeats few of them. */
export function afterRuling(machine: MachineRecord, ruling: Ruling): MachineRecord {
  if (!onlyFails(machine)) return machine;
  if (ruling === 'overrule') return { ...machine, wasOverruled: true };
  return ruling === 'uphold' && machine.hasCompleted && !machine.wasOverruled ? { ...machine, tolerated: 2 * machine.failures } : machine;
}

export function onlyFails({ failures, tolerated }: MachineRecord): boolean {
  return failures > tolerated;
}

function keepsFailing(machine: MachineRecord): boolean {
  return machine.failures >= machine.tolerated + (machine.lacksProgram === true ? 1 : FAILURE_STREAK);
}

export function isAtFault(machine: MachineRecord): boolean {
  return keepsFailing(machine) && machine.wasOverruled === true;
}

/**
 * The time until which the machine gets no shards of the job; 0 if it is not paused. A pause ends because the machine may have been
 * repaired, and doubles if the machine fails again.
 */
export function pausedUntil(machine: MachineRecord, hasDoubts: boolean): number {
  if (machine.failedAt === undefined || !(isAtFault(machine) || (hasDoubts && keepsFailing(machine)))) return 0;
  const { first, last } = machine.failedAt;
  return last + Math.min(PAUSE.maxMs, Math.max(last - first, isAtFault(machine) ? PAUSE.atFaultMs : PAUSE.doubtedMs));
}

export interface DoubtedFailure {
  readonly device: string;
  readonly lacksProgram: boolean;
  /** The same machine has completed the shard at a retry. */
  hasRecovered?: true;
}

export interface DoubtedShard<Failure extends DoubtedFailure = DoubtedFailure> {
  readonly index: number;
  /** `deferred`: the shard cannot be leased. `offered`: it waits for a witness. */
  readonly state: 'deferred' | 'offered' | 'running' | 'accepted' | 'failed';
  readonly failures: readonly Failure[];
}

export interface FaultView<Failure extends DoubtedFailure = DoubtedFailure> {
  readonly shards: readonly DoubtedShard<Failure>[];
  /** Includes the machines that could run the job earlier, because they may return. */
  readonly machines: ReadonlyMap<string, MachineRecord>;
  /** The machines that may run the job now, busy or not. */
  readonly able: ReadonlySet<string>;
  /** The machines that hold an attempt of the job. */
  readonly working: ReadonlySet<string>;
  readonly quorum: number;
  readonly stopsOnFailure: boolean;
  /** For how long no witness has been at work (`FaultPlan.isStalled`). */
  readonly stalledMs: number;
}

export interface FaultPlan<Failure extends DoubtedFailure = DoubtedFailure> {
  readonly rulings: { readonly failure: Failure; readonly ruling: Ruling }[];
  /** The shards that only a machine with a result may run. */
  readonly forProven: number[];
  /** No witness is at work. */
  readonly isStalled: boolean;
  /** Failures are upheld because the wait for a witness is over. */
  hasTimedOut: boolean;
}

interface Witnesses {
  readonly all: ReadonlySet<string>;
  readonly proven: ReadonlySet<string>;
  readonly able: ReadonlySet<string>;
  /** A machine without failures is running a shard, and may become a proven witness. */
  readonly mayBeProven: boolean;
  readonly awaitedMs: number;
}

type Step = Ruling | 'checkOnProven' | 'wait' | 'timeOut';

export function planFaults<Failure extends DoubtedFailure>(view: FaultView<Failure>): FaultPlan<Failure> {
  const recordOf = (device: string): MachineRecord => view.machines.get(device) ?? NEW_MACHINE;
  const all = [...new Set([...view.machines.keys(), ...view.able, ...view.working])].filter((device) => !keepsFailing(recordOf(device)));
  const working = all.filter((device) => view.working.has(device));
  // A job that continues on failure has to wait for its other shards anyway.
  const isStalled = !view.shards.some(({ state }) => state === 'running') && (view.stopsOnFailure || working.length === 0);
  const witnesses: Witnesses = {
    all: new Set(all),
    proven: new Set(all.filter((device) => recordOf(device).hasCompleted)),
    able: new Set(all.filter((device) => view.able.has(device))),
    mayBeProven: working.some((device) => recordOf(device).failures === 0),
    awaitedMs: isStalled ? view.stalledMs : 0,
  };
  const plan: FaultPlan<Failure> = { rulings: [], forProven: [], isStalled, hasTimedOut: false };
  const inState = (...states: DoubtedShard['state'][]): Failure[] =>
    view.shards.flatMap(({ state, failures }) => (states.includes(state) ? failures : []));
  const refuted = new Set(inState('accepted').map(({ device }) => device));
  const checks = Map.groupBy(inState('offered', 'running'), ({ device }) => device);
  const isFaulty = ({ device }: Failure): boolean => isAtFault(recordOf(device)) || (refuted.has(device) && keepsFailing(recordOf(device)));

  for (const shard of view.shards) {
    const step = stepOf(shard, witnesses, view);
    if (step === 'checkOnProven') plan.forProven.push(shard.index);
    for (const failure of shard.failures) {
      const checked = checks.get(failure.device) ?? [];
      if (failure.hasRecovered) plan.rulings.push({ failure, ruling: 'uphold' });
      else if (step === 'overrule' || (shard.state !== 'failed' && isFaulty(failure))) plan.rulings.push({ failure, ruling: 'overrule' });
      else if (step === 'uphold' || step === 'timeOut') {
        plan.rulings.push({ failure, ruling: 'uphold' });
        plan.hasTimedOut ||= step === 'timeOut';
      } else if (step !== 'wait' && shard.state === 'deferred' && checked.length < FAILURE_STREAK) {
        plan.rulings.push({ failure, ruling: 'check' });
        checks.set(failure.device, [...checked, failure]);
      }
    }
  }
  return plan;
}

function stepOf({ state, failures }: DoubtedShard, witnesses: Witnesses, { machines, quorum }: FaultView): Step {
  if (state === 'accepted') return 'overrule';
  if (state === 'failed') return 'uphold';
  const failedOn = [...new Set(failures.map(({ device }) => device))];
  const records = failedOn.map((device) => machines.get(device) ?? NEW_MACHINE);
  const canReachQuorum = (devices: ReadonlySet<string>): boolean =>
    devices.size - failedOn.filter((one) => devices.has(one)).length >= quorum;
  if (state === 'running' && quorum === 1) return 'wait';
  if (!canReachQuorum(witnesses.all) || !records.every(onlyFails)) return 'uphold';
  // A missing program says nothing about other machines, so the job tries each of them, however long they are busy.
  const isProgramMissing = failures.every(({ lacksProgram }) => lacksProgram);
  if (isProgramMissing && canReachQuorum(witnesses.able)) return 'check';
  const provenWaitMs = records.every((one) => !one.hasCompleted && keepsFailing(one)) ? PROVEN_WAIT.failingMs : PROVEN_WAIT.ms;
  if (witnesses.awaitedMs >= (canReachQuorum(witnesses.proven) ? provenWaitMs : WITNESS_WAIT_MS)) return 'timeOut';
  const ranOn = new Set(failures.flatMap(({ device, lacksProgram }) => (lacksProgram ? [] : device)));
  if (ranOn.size < UNPROVEN_TRIES) return 'check';
  if (canReachQuorum(witnesses.proven)) return 'checkOnProven';
  return witnesses.mayBeProven ? 'wait' : 'uphold';
}
