import type { RunningProcess } from '#agent/drivers/driver.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { CROWDED } from '#contract/agent/auto-memory.ts';
import { ceilingsOf } from '#contract/agent/machine-limits.ts';
import { type Fence, MIB } from '#contract/primitives.ts';

import type { Heartbeat } from './heartbeat.ts';
import { NEEDED_MEMORY, toRelease } from './kept-memory.ts';
import { mayPageOut, type Paging } from './paging.ts';
import type { Preemption } from './preemption.ts';
import type { SessionArgs } from './session-args.ts';
import { crowdedOut, isOverReservation, reservedBy } from './within-limits.ts';

export interface MeasuredAttempt {
  readonly command: AttemptSpec;
  /** Undefined until the attempt starts, and if the coordinator does not accept released attempts. */
  preemption?: Preemption;
  /** The attempt's process has ended. Packing and hashing its result can take minutes, and a pause must not discard that result. */
  isFinishing?: true;
  process?: RunningProcess;
  /** The paging during the attempt's last suspension. */
  paging?: Paging;
  /** From the last sample of its process. */
  memoryBytes?: number;
}

interface Attempts {
  running(): MeasuredAttempt[];
  has(fence: Fence): boolean;
  release(command: AttemptSpec, reason: string): void;
}

/** Pages out or releases the attempts whose memory the machine cannot spare. */
export function createMemoryReview({ capabilities, readLoad }: SessionArgs, heartbeat: Heartbeat, attempts: Attempts) {
  /** The machine's free memory at the last call of `reviewSuspended`. */
  let earlierFreeBytes: number | null = null;

  /** Releases the suspended attempts whose memory may not be kept. Memory that the user needs does not wait for a checkpoint. */
  function reviewSuspended(): void {
    const suspended = attempts.running().filter(({ preemption, isFinishing }) => preemption?.userSuspensionTimes != null && !isFinishing);
    if (suspended.length === 0) return void (earlierFreeBytes = null);
    const { vitals } = heartbeat;
    // A free memory of 0 means that it is unknown.
    const machine = { ...capabilities, vitals, freeBytes: readLoad().memoryFreeBytes || null, earlierFreeBytes };
    earlierFreeBytes = machine.freeBytes;
    const freeShare = vitals.owner === 'present' ? (machine.freeBytes ?? Infinity) / machine.memoryBytes : 1;
    const candidates = suspended.flatMap(({ command, preemption, memoryBytes, process, paging }) => {
      if (preemption?.userSuspensionTimes == null) return [];
      const bytes = memoryBytes ?? reservedBy([command]).memoryMiB * MIB;
      // A checkpoint's handler may still be running.
      if (process?.isPaused?.() === true && mayPageOut(command, vitals)) paging?.review(process.sandbox?.(), freeShare);
      const residentBytes = paging?.residentBytes;
      return {
        ...preemption.userSuspensionTimes,
        command,
        preemption,
        bytes,
        residentBytes,
        gpus: command.gpus?.map(({ index }) => index) ?? [],
      };
    });
    for (const { attempt, reason } of toRelease(candidates, machine)) {
      // An attempt that is still ending is chosen again, so that no other is released for the same memory.
      if (!attempts.has(attempt.command.fence)) continue;
      if (reason === NEEDED_MEMORY) attempts.release(attempt.command, reason);
      else attempt.preemption.leave(reason);
    }
  }

  /** Records an attempt's memory. If the machine is short of memory, it releases attempts that use more than they have reserved. */
  function measured(attempt: MeasuredAttempt, bytes: number): void {
    // Paging does not make a suspended attempt smaller.
    attempt.memoryBytes = Math.max(bytes, attempt.preemption?.isSuspended === true ? (attempt.memoryBytes ?? 0) : 0);
    if (!isOverReservation(attempt)) return;
    const memoryMiB = Math.min(ceilingsOf(heartbeat.vitals.limits).memoryMiB, capabilities.memoryBytes / MIB);
    for (const { command } of crowdedOut(attempts.running(), memoryMiB, readLoad().memoryFreeBytes || Infinity))
      if (attempts.has(command.fence)) attempts.release(command, CROWDED);
  }

  return { reviewSuspended, measured };
}
