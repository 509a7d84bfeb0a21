import { type FromAgent, MAX_GRACE_SECONDS } from '#contract/agent/agent-link.ts';
import { isStageMessage, type StageMessage } from '#contract/agent/stage-link.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { sharedHandlers } from '#runtime/actor/shared-handlers.ts';
import { CLOSED_BY_PEER } from '#runtime/link/server-link.ts';
import { isTemporary } from '#store/principal.ts';

import { takeBack } from './attempts/stray-leases.ts';
import { Availability } from './availability.ts';
import type { DeviceArgs } from './device-args.ts';
import { createParts, type DeviceParts } from './device-parts.ts';
import { deviceSummary } from './device-view.ts';
import { DeviceProtocol } from './device.protocol.ts';
import { graceLeft, OUTDATED_GRACE_SECONDS } from './draining.ts';
import { generationHandlers } from './models/generation-commands.ts';
import { evictAdopted, reassign } from './reassign.ts';

type Session = DeviceParts & { readonly availability: Availability };

/**
 * One device session; device.state.ts describes its states. The actor passes messages to its parts (device-parts.ts), publishes their
 * summary, and stops when the session ends.
 */
export const deviceActor = defineActor({
  protocol: DeviceProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: DeviceArgs) {
    const parts = createParts(context, args);
    const { id, status, attempts } = parts;
    const session = Object.assign(parts, { availability: new Availability(parts) });

    open(parts);
    args.feed.device(summaryOf(session));
    context.onStop(() => end(parts));
    context.showState(() => ({
      ...summaryOf(session),
      suspended: status.condition.isDisconnected,
      attempts: attempts.held.fences,
      sessionEpoch: id.sessionEpoch,
    }));

    return handlersOf(session);
  },
});

const handlersOf = sharedHandlers<typeof DeviceProtocol, Session>({
  ...generationHandlers,
  stageCapacity: ({ inference }, query) => inference.stages.handlers().stageCapacity(query),
  awaitStage: ({ inference }, { model, bytes }) => inference.stages.awaitShards(model, bytes),
  reserveStage: ({ inference }, order) => inference.stages.handlers().reserveStage(order),
  loadStage: ({ inference }, order) => inference.stages.handlers().loadStage(order),
  routeStage: ({ inference }, order) => inference.stages.handlers().routeStage(order),
  holdStage: ({ inference }, claim) => inference.stages.handlers().holdStage(claim),
  releaseStage: ({ inference }, order) => inference.stages.handlers().releaseStage(order),
  keepStage: ({ inference }, model) => inference.stages.handlers().keepStage(model),
  stageStatus: ({ inference }, claim) => inference.stages.handlers().stageStatus(claim),
  stageFrame: ({ inference }, frame) => inference.stages.handlers().stageFrame(frame),
  leased: ({ attempts }, grants) => attempts.leased(grants),
  reclaim: ({ attempts }, fences) => attempts.reclaim(fences),
  displace: ({ attempts }, order) => attempts.displace(order),
  claimsChanged: ({ inference }) => inference.models.memory.shardsChanged(),
  freeForJob: ({ inference }, { claim, claimant, servers }) => inference.models.memory.freeForJob(claim, claimant, servers),
  jobEnded: ({ attempts }, job) => attempts.jobEnded(job),
  onRecord({ context, args, attempts }, leased) {
    for (const stray of attempts.strays(leased)) void takeBack(args.services, stray, context.clock.wall());
  },
  run: ({ attempts }, commands) => attempts.run(commands),
  erase({ erasures, attempts }, orders) {
    // Send batched run commands first: after the erasure, they would bring the data back.
    attempts.flush();
    erasures.offer(orders);
  },
  leaseWorker: ({ attempts }, fence) => attempts.leaseWorker(fence),
  callWorker: ({ attempts }, call) => attempts.callWorker(call),
  endLeases: ({ attempts }, fences) => attempts.endLeases(fences),
  endSession({ downlink, attempts }, order) {
    attempts.flush();
    if (order.restarts) attempts.excuseRelease(order.fence);
    downlink.send({ type: 'endSession', ...order });
  },
  timeLimit({ attempts, downlink }, order) {
    attempts.flush();
    downlink.send({ type: 'timeLimit', ...order });
  },
  stopAttempt: ({ attempts }, order) => attempts.stop(order),
  exec: ({ context, execs }, order) => context.answerLater((reply) => execs.ask(order, reply)),
  attachTunnel: ({ execs }, { session, client }) => execs.attach(session, client),
  tunnelFrame: ({ execs }, { session, frame, client }) => execs.toAgent(session, frame, client),
  turnEnded(session) {
    session.status.turnEnded();
    session.attempts.flush();
    // An outdated agent is never drained while it holds votes.
    if (session.availability.isDrained || session.status.isOutdated) session.availability.update.drained();
    session.args.feed.device(summaryOf(session));
  },
  votesAccepted: ({ attempts }, fences) => attempts.votesAccepted(fences),
  voteSettled: ({ attempts }, outcome) => attempts.voteAnswered(outcome),
  upload({ downlink, attempts }, { fence, others, objects, put }) {
    for (const each of [fence, ...(others ?? [])]) attempts.offerAnswered(each);
    downlink.send({ type: 'upload', fence, objects, ...(others && { others }), ...(put === undefined ? {} : { put }) });
  },
  uploadFailedFiles({ downlink, attempts }, { files, ...permit }) {
    attempts.failedFilesPermitted(permit.fence, files);
    downlink.send({ type: 'uploadCheckpoint', ...permit, sha256: files.sha256 });
  },
  uploadCheckpoint({ downlink, attempts }, permit) {
    if (permit.missing !== undefined) attempts.excuseRelease(permit.fence);
    downlink.send({ type: 'uploadCheckpoint', ...permit });
  },
  fromAgent(session, { message, consumed }) {
    if (isStageMessage(message)) return session.inference.stages.fromAgent(message, consumed);
    try {
      fromAgent(session, message);
    } finally {
      consumed();
    }
  },
  suspended: ({ availability }) => availability.suspended(),
  resumed: ({ availability }) => availability.resumed(),
  closed({ context, args, id, availability }, reason) {
    args.services.log.info({ device: id.device, reason }, 'session ended');
    availability.sleep.closed(reason === CLOSED_BY_PEER);
    context.stop();
  },
  leaseExpired({ args }) {
    args.link.close('no heartbeat within the lease');
  },
  unloadModel: ({ inference }, { model, pool }) => inference.models.unload(model, pool),
  tryModel: ({ downlink }, order) => void downlink.send({ type: 'tryModel', ...order }),
  loadModel: ({ inference }, order) => inference.models.load(order),
  keepModel: ({ inference }, model) => inference.models.memory.evictionRefused(model),
  modelStanding: ({ inference }, { model, standing, isStage }) => inference.models.setEvictionTerms(model, standing, isStage),
  reportHeld: ({ attempts }, job) => attempts.reportTo(job),
  recall: ({ attempts }, fences) => attempts.recall(fences),
  drain: ({ availability }, { endsAt }) => availability.drain(endsAt),
  assigned: (session, assignment) =>
    session.context.answerLater<void>((reply) => reassign(session, session.availability, assignment, () => reply.resolve())),
  update: ({ availability }, order) => availability.update.start(order),
  wake: ({ status, downlink }, { mac, subnet }) => void (status.condition.vitals.wake && downlink.send({ type: 'wake', mac, subnet })),
  revoke({ args, status }) {
    status.revoked();
    args.link.close('the device was revoked');
  },
  summary: (session) => summaryOf(session),
  resources: ({ attempts, availability }, fence) =>
    (fence === null ? availability.resources : attempts.held.get(fence)?.resources)?.read() ?? null,
});

/**
 * Announces the session to the grid, and reconciles the agent's state with what has happened while it was disconnected. Placement and the
 * model pools never learn of an outdated agent, which only hands back its attempts.
 */
function open(parts: DeviceParts): void {
  const { context, args, id, status, downlink, erasures, inference, attempts, renewLease } = parts;
  const { hello, session } = args;
  const { row, gate, draining } = status;
  if (status.isOutdated) {
    attempts.adopt(session.attempts);
    renewLease();
    return void downlink.send(draining.set(true, OUTDATED_GRACE_SECONDS));
  }
  for (const scope of hello.scopes) erasures.holds(scope);
  erasures.check(gate.membership);
  status.limits.tell(downlink.send);
  parts.peers.assigned();
  attempts.adopt(session.attempts);
  args.placement().session({
    ...id,
    ref: context.self,
    capabilities: { ...hello.capabilities, slots: status.slots },
    vitals: status.condition.vitals,
    ledger: inference.models.ledger,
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
  downlink.send(draining.set(draining.on, graceLeft(row.drainEndsAt, context.clock.wall()) ?? MAX_GRACE_SECONDS));
  for (const generation of hello.generations) downlink.send({ type: 'reattach', generation });
  attempts.recall(session.attempts.map(({ fence }) => fence));
  attempts.stopUnleased();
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

function fromAgent(parts: Session, message: Exclude<FromAgent, StageMessage>): void {
  const { status, erasures, inference, attempts, availability } = parts;
  switch (message.type) {
    case 'beat':
      return availability.beat(message);
    case 'attemptReport':
      if (message.sample) attempts.heldReports.sampled(message.fence, message.sample);
      // A report with only a sample has nothing to store.
      return message.sample && message.logs.length === 0 && !message.record ? undefined : attempts.relay(message);
    case 'vote':
    case 'votes':
    case 'offer':
    case 'checkpoint':
    case 'offerFailedFiles':
      return attempts.relay(message);
    case 'leaseOpened':
    case 'reply':
      return attempts.relayLeaseReport(message, status.row.name);
    case 'attemptFailed':
    case 'attemptReleased':
      return attempts.ended(message, status.condition.mayRelease);
    case 'reclaimed':
      return attempts.reclaimed(message.fences);
    case 'stopped':
      return void parts.args.placement().stopped({ device: parts.id.device, fence: message.fence });
    case 'drained':
      status.draining.answered();
      return status.changed();
    case 'erased':
      return erasures.erased(message.ids);
    case 'execReply':
      return parts.execs.answered(message.request, message.answer);
    case 'tunnel':
      return parts.execs.toClient(message.session, message.frame);
    case 'holding':
    case 'serving':
      return parts.peers.received(message);
    case 'updateState':
      availability.update.reported(message);
      return status.changed();
    case 'modelTried':
      return inference.models.tried(message);
    case 'modelState':
      inference.models.state(message);
      return status.changed();
    case 'tokens':
    case 'values':
    case 'generationEnding':
    case 'generationEnded':
      return inference.generations.report(message);
    case 'reattached':
      return inference.resume(message);
    default:
      message satisfies never;
  }
}

function summaryOf({ status, attempts, inference, peers, availability }: Session): DeviceSummary {
  const { generations, models, stages } = inference;
  return deviceSummary(status.row, {
    running: Math.min(Math.max(0, attempts.held.shards - (status.condition.vitals.displaced?.length ?? 0)), status.slots),
    completions: generations.size,
    tooHot: status.condition.tooHot,
    load: status.load,
    models: [...models.summaries, ...stages.summaries],
    drained: availability.isDrained,
    vitals: status.condition.vitals,
    modelsOnGpu: (gpu) => models.memory.onGpu(gpu),
    update: availability.updateProgress,
    peerAddresses: peers.addresses,
  });
}
