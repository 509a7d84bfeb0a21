import { crowdedOut, isOverReservation, MIN_FREE_BYTES, reservedBy } from '#agent/attempt/within-limits.ts';
import type { MemoryGrowth, RunningProcess } from '#agent/drivers/driver.ts';
import type { MachineBytes } from '#agent/models/saved-budget.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { CROWDED } from '#contract/agent/auto-memory.ts';
import { ceilingsOf } from '#contract/agent/machine-limits.ts';
import { type Fence, MIB } from '#contract/primitives.ts';

import type { Heartbeat } from './heartbeat.ts';
import { NEEDED_MEMORY, toRelease } from './kept-memory.ts';
import type { LinkArgs } from './link-args.ts';
import { mayPageOut, type Paging } from './paging.ts';
import type { Preemption } from './preemption.ts';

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
export function createMemoryReview({ capabilities, readLoad }: LinkArgs, heartbeat: Heartbeat, attempts: Attempts) {
  /** The machine's free memory at the last call of `reviewSuspended`. */
  let earlierFreeBytes: number | null = null;
  let modelBytes = 0;

  /** The free memory; 0 if it is unknown. Saved conversations count as free, because they are dropped before any attempt. */
  function freeBytes(when?: 'now'): number {
    const { memoryFreeBytes } = readLoad(when);
    return memoryFreeBytes === 0 ? 0 : memoryFreeBytes + heartbeat.savedBytes;
  }

  function limitMiB(): number {
    return Math.min(ceilingsOf(heartbeat.vitals.limits).memoryMiB, capabilities.memoryBytes / MIB);
  }

  /** The machine's memory with the claims of its attempts. */
  function machineBytes(): MachineBytes {
    let promised = 0;
    let unclaimed = limitMiB() * MIB;
    for (const { command, memoryBytes = 0 } of attempts.running()) {
      const reserved = reservedBy([command]).memoryMiB * MIB;
      promised += Math.max(0, reserved - memoryBytes);
      unclaimed -= Math.max(reserved, memoryBytes);
    }
    return { total: capabilities.memoryBytes, free: freeBytes(), promised, unclaimed };
  }

  /** Releases the suspended attempts whose memory may not be kept. Memory that the user needs does not wait for a checkpoint. */
  function reviewSuspended(): void {
    const suspended = attempts.running().filter(({ preemption, isFinishing }) => preemption?.userSuspensionTimes != null && !isFinishing);
    if (suspended.length === 0) return void (earlierFreeBytes = null);
    const { vitals } = heartbeat;
    const machine = { ...capabilities, vitals, freeBytes: freeBytes() || null, earlierFreeBytes };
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
    for (const { command } of crowdedOut(attempts.running(), limitMiB(), freeBytes() || Infinity))
      if (attempts.has(command.fence)) attempts.release(command, CROWDED);
  }

  /** A session may take what nothing else uses. It must give that back if other attempts grow into their reservations. */
  function growthOf(session: MeasuredAttempt): MemoryGrowth {
    return {
      maxMiB: Math.max(session.command.limits.memoryMiB, Math.floor(limitMiB())),
      availableBytes(usedBytes) {
        const others = attempts.running().reduce((sum, other) => sum + (other === session ? 0 : (other.memoryBytes ?? 0)), modelBytes);
        return Math.min(limitMiB() * MIB - others, usedBytes + (freeBytes('now') || Infinity) - MIN_FREE_BYTES);
      },
    };
  }

  return { reviewSuspended, measured, machineBytes, growthOf, modelsMeasured: (bytes: number) => void (modelBytes = bytes) };
}
