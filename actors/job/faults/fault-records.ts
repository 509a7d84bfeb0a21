import type { Exclusion } from '#actors/placement/placement.protocol.ts';
import { lacksProgram } from '#actors/services/scheduling/job-rules.ts';
import {
  afterFailure,
  afterResult,
  afterRuling,
  type DoubtedFailure,
  isAtFault,
  type MachineRecord,
  NEW_MACHINE,
  pausedUntil,
} from '#actors/services/scheduling/machine-faults.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Ruling } from '#store/changes.ts';
import type { FaultEvidence } from '#store/rules/machine-faults.ts';

import type { FailedAttempt } from '../job-events.protocol.ts';

export type Doubt = FailedAttempt & DoubtedFailure;
export type ShardOnDevice = Pick<FailedAttempt, 'index' | 'device'>;

/** A job's failures that may be their machine's fault (doubted) or were found to be (overruled), and each machine's record. */
export class FaultRecords {
  readonly machines = new Map<string, MachineRecord>();
  /** By fence number. */
  readonly doubts = new Map<number, Doubt>();
  /** The doubted shards that may be leased. */
  readonly offered = new Set<number>();
  /** By device. */
  readonly overruled = new Map<string, { readonly shards: Set<number>; readonly reason: string; wasPaused: boolean }>();
  /** The time of an admin's last pardon, by device. */
  readonly pardons = new Map<string, number>();
  readonly #spec: JobSpec;

  constructor(spec: JobSpec, { lastResults, failures }: FaultEvidence) {
    this.#spec = spec;
    for (const device of lastResults.keys()) this.update(device, afterResult);
    for (const attempt of failures) {
      const doubt = this.add(attempt);
      const isCurrent = attempt.at > (lastResults.get(attempt.device) ?? -Infinity);
      // The stored evidence omits the tolerated failures that came before this one, so they are added here.
      const replay = (machine: MachineRecord): MachineRecord =>
        afterFailure({ ...machine, failures: Math.max(machine.failures, machine.tolerated) }, doubt.lacksProgram, attempt.at);
      if (isCurrent) this.update(attempt.device, replay);
      if (attempt.doubt === 'overruled') this.rule(doubt, 'overrule');
    }
  }

  update(device: string, change: (machine: MachineRecord) => MachineRecord): MachineRecord {
    const machine = change(this.machines.get(device) ?? NEW_MACHINE);
    this.machines.set(device, machine);
    return machine;
  }

  voted(votes: readonly ShardOnDevice[]): void {
    const ofShards = this.byShard();
    for (const { index, device } of votes) {
      this.update(device, afterResult);
      for (const doubt of ofShards.get(index) ?? []) if (doubt.device === device) doubt.hasRecovered = true;
    }
  }

  add(attempt: FailedAttempt): Doubt {
    const doubt = { ...attempt, lacksProgram: lacksProgram(this.#spec, attempt) };
    this.doubts.set(attempt.fence.seq, doubt);
    this.offered.delete(attempt.index);
    return doubt;
  }

  rule({ fence, index, device, reason }: Doubt, ruling: Ruling): void {
    if (ruling === 'check') return void this.offered.add(index);
    this.doubts.delete(fence.seq);
    this.offered.delete(index);
    const machine = this.update(device, (before) => afterRuling(before, ruling));
    if (ruling === 'uphold') return;
    const overruled = this.overruled.get(device) ?? { shards: new Set(), reason, wasPaused: false };
    overruled.shards.add(index);
    overruled.wasPaused ||= isAtFault(machine);
    this.overruled.set(device, overruled);
  }

  byShard(): Map<number, Doubt[]> {
    return Map.groupBy(this.doubts.values(), ({ index }) => index);
  }

  exclusion(job: string, forProven: readonly number[], at: number): Exclusion {
    const doubted = new Set(Array.from(this.doubts.values(), ({ device }) => device));
    const unpardoned = [...this.machines].filter(([device, { failedAt }]) => (failedAt?.last ?? 0) > (this.pardons.get(device) ?? 0));
    const pauses = unpardoned.map(([device, machine]) => [device, pausedUntil(machine, doubted.has(device))] as const);
    return {
      job,
      paused: new Map(pauses.filter(([, until]) => until > at)),
      failedOn: new Map(Array.from(this.byShard(), ([index, doubts]) => [index, doubts.map(({ device }) => device)])),
      forProven,
      proven: forProven.length === 0 ? [] : [...this.machines].flatMap(([device, { hasCompleted }]) => (hasCompleted ? device : [])),
    };
  }
}
