import { defineActor } from '#runtime/actor/actor.ts';
import { isMeteredOut, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';

import { type ClaimArgs, ClaimLoop } from './claim-loop.ts';
import { DeviceLinks } from './device-links.ts';
import { type FleetNode, fleetNode, readVitals } from './fleet-node.ts';
import { openJobOf } from './job-order.ts';
import { PlacementProtocol } from './placement.protocol.ts';
import { PlacementState } from './placement.state.ts';
import { questions } from './questions.ts';
import type { WaitTimes } from './sharing/waits.ts';
import { type ReadServices, StoreReads } from './store-reads.ts';

type PlacementArgs = ClaimArgs & {
  readonly services: ReadServices;
  readonly waitTimes?: WaitTimes | undefined;
  readonly onStart?: (placement: PlacementState) => void;
};

/** Applies the reports of devices and jobs to the state of placement, and starts a claim when one may find work. */
export const placementActor = defineActor({
  protocol: PlacementProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: PlacementArgs) {
    const { clock } = context;
    const placement = new PlacementState(() => clock.now(), args.waitTimes);
    const sessions = new DeviceLinks(placement.nodes);
    const loop = new ClaimLoop(context, args, placement, sessions);
    const reads = new StoreReads(context, args.services, placement, loop);
    args.onStart?.(placement);
    // Nothing would remove this incarnation's claims from the ledgers. The agents start new sessions, and keep their attempts.
    context.onStop(() => placement.nodes.forEach(({ device }) => sessions.refOf(device)?.closed('placement has stopped')));

    return {
      session({ sessionEpoch, ref, held, source, ...node }) {
        if (!sessions.open({ device: node.device, sessionEpoch }, ref)) return;
        placement.addNode(fleetNode(node), held);
        reads.adopted(held.map(({ job }) => job));
        if (source !== undefined) placement.record.sources.set(node.device, source);
        sessions.claimsChanged([node.device]);
        loop.capacityAdded();
      },
      withdraw(session) {
        if (sessions.nodeOf(session) === undefined) return;
        sessions.close(session.device, loop.isClaiming);
        placement.removeNode(session.device);
        placement.record.sources.delete(session.device);
      },
      assigned(assignment) {
        const node = sessions.nodeOf(assignment);
        if (node === undefined) return;
        placement.assign(node, assignment);
        loop.capacityAdded();
      },
      vacated({ fences, ...session }) {
        if (sessions.nodeOf(session) === undefined) return;
        placement.vacate(fences);
        sessions.claimsChanged([session.device]);
        loop.claim();
      },
      freed({ fences, outcome, isStopping, ...session }) {
        if (sessions.nodeOf(session) === undefined) return;
        const end = { outcome, at: clock.wall() };
        for (const fence of fences) {
          const job = placement.release(fence, end);
          if (job !== null) placement.reputations.ended(session.device, job, end);
          if (job?.demand.uses !== undefined && outcome !== 'accepted' && isStopping !== true) loop.confirmEnd(session.device, fence);
        }
        sessions.claimsChanged([session.device]);
        loop.claim();
      },
      stopped: ({ device, fence }) => loop.confirmEnd(device, fence),
      refused({ job, index, space }) {
        const demand = placement.jobs.get(job)?.demand;
        if (demand !== undefined) placement.failed.addLarge(job, index, { ...demand, ...space });
      },
      measured: ({ job, peaksMiB }) => placement.measured(job, peaksMiB),
      condition({ vitals, ...beat }) {
        const node = sessions.nodeOf(beat);
        if (node === undefined) return;
        node.lastSeenAt = clock.now();
        node.load = beat.load / node.cores;
        if (vitals !== null) applyVitals(placement, loop, node, vitals);
      },
      hold({ why, on, ...session }) {
        const node = sessions.nodeOf(session);
        if (node === undefined) return;
        node[why] = on;
        if (on) loop.reclaim();
        else loop.rescan();
      },
      open(row) {
        const job = openJobOf(row);
        reads.prepare(job, () => {
          const isLowered = job.priority < (placement.jobs.get(row.id) ?? job).priority;
          loop.reviewer.paused.delete(row.id);
          sessions.claimsChanged(placement.openJob(job));
          // Jobs that were set aside may now outrank this job's queued attempts.
          if (isLowered) loop.rescan();
          loop.scheduleRescan();
          loop.claim();
        });
      },
      closed(job) {
        reads.preparing.delete(job);
        placement.closeJob(job);
        loop.reclaim();
        loop.reviewer.soon();
      },
      suspendJob(row) {
        reads.preparing.delete(row.id);
        placement.closeJob(row.id);
        placement.chargeClosed(openJobOf(row));
        const counts = loop.reviewer.suspendJob(row.id);
        loop.claim();
        return counts;
      },
      progressed({ fence, usedMiB, hasSaved }) {
        placement.held.progressed(fence, usedMiB, hasSaved);
        loop.reviewer.soon();
      },
      shares: () => loop.reviewer.report(),
      outlook(outlook) {
        const { job, wishes, spares, tooSlow } = outlook;
        if (!placement.jobs.has(job) && spares.length === 0) return;
        const before = placement.outlooks.of(job);
        const offersMoreRoom = tooSlow.length < (before?.tooSlow.length ?? 0) || spares.length > (before?.spares.length ?? 0);
        placement.outlooks.set(outlook);
        // Another coordinator may have leased the job's waiting shards.
        if (args.others().size > 0) placement.waits.markStale(job);
        if (offersMoreRoom) placement.aside.retryStuck();
        if (wishes.length > 0) placement.copies.due.add(job);
        if ((offersMoreRoom || wishes.length > 0) && !loop.isClaiming) loop.claim();
      },
      exclude(exclusion) {
        placement.reputations.exclusions.set(exclusion, clock.now());
        context.self.wake(exclusion.job);
      },
      returned: ({ job, device }) => placement.outlooks.returned(job, device),
      adopted({ job, device }) {
        if (placement.outlooks.adopted(job, device)) context.self.wake(job);
      },
      wake(job) {
        placement.mayNeedAttempt(job);
        loop.claim();
      },
      lost(job) {
        placement.mayNeedAttempt(job);
        loop.claimUrgently();
      },
      appended(job) {
        placement.mayNeedAttempt(job);
        if (placement.freeSlots(1) > 0) loop.claimUrgently();
        else loop.claim();
      },
      appendLeased: (append) => context.answerLater<boolean>((reply) => loop.appendLeased(append, (isDone) => reply.resolve(isDone))),
      turnEnded: loop.proceed,
      policiesChanged: () => reads.policies(),
      pardoned({ device, app }) {
        placement.reputations.pardon(device, app, placement.jobs.values());
        loop.rescan();
      },
      ...questions(placement, () => clock.wall()),
    };
  },
});

function applyVitals(placement: PlacementState, loop: ClaimLoop, node: FleetNode, vitals: Vitals): void {
  const before = node.vitals;
  readVitals(node, vitals);
  const hasOtherLoans = before.lending?.join() !== vitals.lending?.join();
  if (hasOtherLoans || (before.suspended ?? vitals.suspended) !== undefined) placement.held.recount(node);
  loop.reviewer.keepWithinCores(node, before.suspended?.filter((seq) => vitals.suspended?.includes(seq) !== true) ?? []);
  loop.reviewer.compareOrders(node);
  if (hasOtherLoans || [isWantedBack, isMeteredOut].some((blocksWork) => blocksWork(before) && !blocksWork(vitals))) loop.rescan();
  else if (placement.ahead.isActive) loop.claim();
}
