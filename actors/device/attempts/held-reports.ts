import type { AttemptReport } from '#actors/job/job-events.protocol.ts';
import type { JobRoutes } from '#actors/job/jobs.protocol.ts';
import type { PlacementRef } from '#actors/placement/placement.protocol.ts';
import { hasUser, suspensionOf } from '#actors/services/scheduling/estimates.ts';
import type { AgentHello } from '#contract/agent/agent-link.ts';
import type { ResourceSample } from '#contract/agent/attempt-report.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { type Fence, MIB } from '#contract/primitives.ts';

import type { DeviceRef } from '../device.protocol.ts';
import { ResourceSeries } from '../resource-series.ts';
import type { HeldAttempt, HeldAttempts } from './held-attempts.ts';

export interface ReportingSession {
  readonly self: DeviceRef;
  readonly sessionEpoch: number;
  readonly hello: AgentHello;
  readonly voter: { readonly device: string };
  readonly vitals: () => Vitals;
  readonly wall: () => number;
  readonly jobs: () => JobRoutes;
  readonly placement: () => PlacementRef;
}

/** Tells jobs which of their attempts a device holds, and which of those are suspended. Tells placement what memory they use. */
export function createHeldReports(options: ReportingSession, attempts: HeldAttempts) {
  const { self, sessionEpoch, hello, voter, vitals, wall, jobs, placement } = options;
  /** The fence numbers that the agent last listed as suspended. */
  let suspended = new Set(hello.vitals.suspended);
  let displaced = new Set(hello.vitals.displaced);

  function reportOf({ job, index, fence }: AttemptReport['attempt']): AttemptReport {
    const isDisplaced = displaced.has(fence.seq) && attempts.get(fence)?.wasDisplaced === true;
    const suspension = suspended.has(fence.seq) ? suspensionOf(vitals(), wall(), isDisplaced) : undefined;
    const session = { device: voter.device, sessionEpoch };
    return { attempt: { job, index, fence }, held: true, device: self, session, hasUser: hasUser(vitals()), suspension };
  }

  function send(held: readonly HeldAttempt[], isRoutine = false): void {
    if (held.length > 0) jobs().report(held.map((attempt) => ({ ...reportOf(attempt), isRoutine })));
  }

  /**
   * Reports what was suspended or resumed. `again` adds the attempts that were held at the last periodic report too, because a report or a
   * stop can be lost between coordinators.
   */
  function sendSuspensions(again: boolean): void {
    const before = suspended;
    const displacedBefore = displaced;
    suspended = new Set(vitals().suspended);
    displaced = new Set(vitals().displaced);
    if (before.size + suspended.size === 0 && !again) return;
    const held = attempts.all().filter(({ fence, voted, isLease }) => (voted !== true || attempts.isUploading(fence)) && isLease !== true);
    const hasChanged = (seq: number): boolean => before.has(seq) !== suspended.has(seq) || displacedBefore.has(seq) !== displaced.has(seq);
    const due = held.filter(({ fence: { seq }, isLong }) => (again && isLong === true) || hasChanged(seq));
    send(due, true);
    if (again) for (const attempt of held) attempt.isLong = true;
  }

  function sampled(fence: Fence, sample: ResourceSample): void {
    const attempt = attempts.get(fence);
    if (attempt === undefined) return;
    (attempt.resources ??= new ResourceSeries()).add(wall(), sample);
    const usedMiB = Math.ceil(sample.memoryBytes / MIB);
    const knownMiB = attempt.usedMiB ?? 0;
    // Ignore changes up to 10%, and a decrease during a suspension, which may only mean that memory was swapped out.
    if (Math.abs(usedMiB - knownMiB) <= knownMiB / 10 || (usedMiB < knownMiB && suspended.has(fence.seq))) return;
    attempt.usedMiB = usedMiB;
    placement().progressed({ fence, usedMiB });
  }

  return { reportOf, send, sendSuspensions, sampled };
}
