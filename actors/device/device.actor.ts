import type { FromAgent } from '#contract/agent/agent-link.ts';
import { isStageMessage, type StageMessage } from '#contract/agent/stage-link.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { LONG_SUSPENSIONS } from '#contract/agent/protocol-level.ts';
import { CLOSED_BY_PEER } from '#runtime/link/session.ts';
import { isTemporary } from '#store/principal.ts';

import { endForTenant } from './agent-features.ts';
import { takeBack } from './attempts/stray-leases.ts';
import { Availability } from './availability.ts';
import type { DeviceArgs } from './device-args.ts';
import { createParts, type DeviceParts } from './device-parts.ts';
import { deviceSummary } from './device-view.ts';
import { DeviceProtocol } from './device.protocol.ts';
import { generationHandlers } from './models/generation-commands.ts';
import { evictAdopted, reassign } from './reassign.ts';
import { ResourceSeries } from './resource-series.ts';

/**
 * One device session; device.state.ts describes its states. The actor passes messages to its parts (device-parts.ts), publishes their
 * summary, and stops when the session ends.
 */
export const deviceActor = defineActor({
  protocol: DeviceProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: DeviceArgs) {
    const { services, link } = args;
    const parts = createParts(context, args);
    const { id, status, downlink, erasures, attempts } = parts;
    const { generations, models, stages } = parts.inference;
    const availability = new Availability(parts);
    const summary = (): DeviceSummary => summaryOf(parts, availability);

    open(parts);
    args.feed.device(summary());
    context.onStop(() => end(parts));
    context.showState(() => ({
      ...summary(),
      suspended: status.condition.isDisconnected,
      attempts: attempts.held.fences,
      sessionEpoch: id.sessionEpoch,
    }));

    return {
      ...generationHandlers(generations, downlink, status.features),
      ...stages.handlers(),
      leased: (grants) => attempts.leased(grants),
      reclaim: (fences) => attempts.reclaim(fences),
      promised: (share) => models.jobs(share),
      freeForJob: (share) => models.freeForJob(share),
      jobEnded: (job) => attempts.jobEnded(job),
      onRecord(leased) {
        for (const stray of attempts.strays(leased)) void takeBack(services, stray, context.clock.wall());
      },
      run: (commands) => attempts.run(commands.map((one) => status.limits.restrict(one))),
      erase(orders) {
        // A command that is still in a batch must not follow the order.
        attempts.flush();
        erasures.offer(orders);
      },
      leaseWorker: (fence) => attempts.leaseWorker(fence),
      callWorker: (call) => attempts.callWorker(call),
      endLeases: (fences) => attempts.endLeases(fences),
      stopAttempt: (order) => attempts.stop(order),
      exec: (order) => context.answerLater((reply) => parts.execs.ask(order, reply)),
      turnEnded() {
        status.turnEnded();
        attempts.flush();
        if (availability.isDrained) availability.update.drained();
        args.feed.device(summary());
      },
      votesAccepted: (fences) => attempts.votesAccepted(fences),
      voteSettled: (outcome) => attempts.voteAnswered(outcome),
      upload({ fence, put }) {
        attempts.offerAnswered(fence);
        downlink.send({ type: 'upload', fence, ...(put === undefined ? {} : { put }) });
      },
      uploadFailedFiles({ files, ...permit }) {
        attempts.failedFilesPermitted(permit.fence, files);
        downlink.send({ type: 'uploadCheckpoint', ...permit, sha256: files.sha256 });
      },
      uploadCheckpoint: (permit) => void downlink.send({ type: 'uploadCheckpoint', ...permit }),
      fromAgent({ message, consumed }) {
        if (isStageMessage(message)) return stages.fromAgent(message, consumed);
        try {
          fromAgent(parts, availability, message);
        } finally {
          consumed();
        }
      },
      suspended: () => availability.suspended(),
      resumed: () => availability.resumed(),
      closed(reason) {
        services.log.info({ device: id.device, reason }, 'session ended');
        availability.sleep.closed(reason === CLOSED_BY_PEER);
        context.stop();
      },
      leaseExpired() {
        link.close('no heartbeat within the lease');
      },
      unloadModel: ({ model, pool }) => models.unload(model, pool),
      loadModel: (order) => models.load(order),
      keepModel: (model) => models.keeps(model),
      modelStanding: ({ model, standing, isStage }) => models.standing(model, standing, isStage),
      reportHeld: (job) => attempts.reportTo(job),
      recall: (fences) => attempts.recall(fences),
      drain: ({ on, graceSeconds }) => availability.drain(on, graceSeconds),
      assigned: (assignment) => context.answerLater<void>((reply) => reassign(parts, availability, assignment, () => reply.resolve())),
      update: (order) => availability.update.start(order),
      wake: ({ mac, subnet }) => void (status.condition.vitals.wake && downlink.send({ type: 'wake', mac, subnet })),
      revoke() {
        status.setState('revoked');
        link.close('the device was revoked');
      },
      summary,
      resources: (fence) => (fence === null ? availability.resources : attempts.held.get(fence)?.resources)?.read() ?? null,
    };
  },
});

/** Announces the session to the grid, and reconciles the agent's state with what has happened while it was disconnected. */
function open(parts: DeviceParts): void {
  const { context, args, id, status, downlink, erasures, inference, attempts, renewLease } = parts;
  const { hello, session } = args;
  const { row, gate, draining } = status;
  for (const scope of hello.scopes ?? []) erasures.holds(scope);
  erasures.check(gate.membership);
  status.limits.tell(downlink.send);
  parts.peers.assigned();
  attempts.adopt(session.attempts);
  args.placement().session({
    ...id,
    ref: context.self,
    capabilities: { ...hello.capabilities, slots: status.slots },
    vitals: status.condition.vitals,
    draining: draining.on,
    isBuilder: row.builder,
    trusted: row.trusted,
    ...(isTemporary(row.principal) && { source: row.principal }),
    membership: gate.membership,
    held: attempts.held.all(),
  });
  renewLease();
  inference.open();
  // The drain may have started or ended while the agent was disconnected.
  downlink.send(draining.turn(draining.on, args.graceSeconds));
  for (const generation of hello.generations ?? []) downlink.send({ type: 'reattach', generation });
  attempts.recall(session.attempts.map(({ fence }) => fence));
  if (args.pools.hasChanges || status.features.has(LONG_SUSPENSIONS)) attempts.stopUnleased();
  // The device may have left a pool while it was disconnected.
  if (args.pools.hasChanges) evictAdopted(parts, () => {});
}

function end({ args, id, status, inference, attempts, peers }: DeviceParts): void {
  peers.end();
  args.placement().withdraw(id);
  attempts.notifyJobs('expired', 'the session of the device ended');
  inference.generations.lost();
  void args.services.presence.remove(id.device, String(id.sessionEpoch));
  if (status.condition.vitals.isDone && isTemporary(status.row.principal)) args.devices.retire(id.device);
  else args.devices.changed(id.device);
}

function fromAgent(parts: DeviceParts, availability: Availability, message: Exclude<FromAgent, StageMessage>): void {
  const { status, erasures, inference, attempts } = parts;
  switch (message.type) {
    case 'beat':
      return availability.beat(message);
    case 'attemptReport': {
      const attempt = attempts.held.get(message.fence);
      if (attempt && message.sample) (attempt.resources ??= new ResourceSeries()).add(parts.context.clock.wall(), message.sample);
      // A report with only a sample has nothing to store.
      return message.sample && message.logs.length === 0 ? undefined : attempts.relay(message);
    }
    case 'vote':
    case 'votes':
    case 'offer':
    case 'checkpoint':
    case 'offerFailedFiles':
      return attempts.relay(message);
    case 'leaseOpened':
    case 'reply':
      return attempts.relayOfLease(message, status.row.name);
    case 'attemptFailed':
    case 'attemptReleased':
      return attempts.ended(message, status.condition.mayRelease);
    case 'reclaimed':
      return attempts.reclaimed(message.fences);
    case 'drained':
      status.draining.answered();
      return status.changed();
    case 'erased':
      return erasures.erased(message.ids);
    case 'execReply':
      return parts.execs.answered(message.request, message.answer);
    case 'holding':
    case 'serving':
      return parts.peers.received(message);
    case 'updateState':
      availability.update.reported(message);
      return status.changed();
    case 'modelState':
      inference.models.state(message);
      return status.changed();
    case 'tokens':
    case 'values':
    case 'generationEnding':
      return inference.generations.report(message);
    case 'generationEnded':
      return inference.generations.report(endForTenant(message, status.features));
    case 'reattached':
      return inference.resume(message);
    default:
      message satisfies never;
  }
}

function summaryOf({ status, attempts, inference, peers }: DeviceParts, availability: Availability): DeviceSummary {
  const { generations, models, stages } = inference;
  return deviceSummary(status.row, {
    running: Math.min(attempts.held.working, status.slots),
    completions: generations.size,
    tooHot: status.condition.tooHot,
    load: status.load,
    models: [...models.summaries, ...stages.summaries],
    drained: availability.isDrained,
    vitals: status.condition.vitals,
    modelsOnGpu: (gpu) => models.onGpu(gpu),
    update: availability.updateProgress,
    peerAddresses: peers.addresses,
  });
}
