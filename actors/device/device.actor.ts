import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { Revive } from '#actors/generation/revive.ts';
import type { JobRoutes } from '#actors/job/jobs.protocol.ts';
import type { ModelsRef, ServingDevice } from '#actors/model-pool/model-pool.protocol.ts';
import type { PlacementRef } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { AgentHello, FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import { MACHINE_LIMITS } from '#contract/agent/machine-limits.ts';
import { ERASURE } from '#contract/agent/erasure-link.ts';
import { isStageMessage, type StageMessage } from '#contract/agent/stage-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { PROJECTORS } from '#contract/inference/chat-image.ts';
import { PROCESS_TREE } from '#contract/jobs/process-fields.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { LinkSession } from '#runtime/link/session.ts';
import type { Session } from '#store/rows.ts';

import { endForTenant } from './agent-features.ts';
import { Condition } from './condition.ts';
import { DeviceAttempts } from './attempts/device-attempts.ts';
import { DeviceGate, withSettings } from './device-gate.ts';
import { DeviceErasures } from './device-erasures.ts';
import { DeviceModels } from './models/device-models.ts';
import { DeviceStages } from './models/device-stages.ts';
import { DeviceUpdate } from './device-update.ts';
import { deviceSummary, showsOtherVitals } from './device-view.ts';
import { DeviceProtocol } from './device.protocol.ts';
import { BUSY_LEASE_MS, IDLE_LEASE_MS, SUSPECT_MS } from './device.state.ts';
import type { DevicesRef } from './devices.protocol.ts';
import { createDownlink } from './downlink.ts';
import { Draining } from './draining.ts';
import { generationHandlers } from './models/generation-commands.ts';
import { OpenGenerations } from './models/open-generations.ts';
import { PoolLimits } from './pool-limits.ts';
import type { Assignment, PoolWatch } from './pool-watch.ts';
import { featuresOf } from './shared-features.ts';
import { takeBack } from './attempts/stray-leases.ts';
import { throttle } from './throttle.ts';

export interface DeviceArgs {
  readonly services: Omit<Services, 'store'>;
  readonly session: Session;
  readonly link: LinkSession<FromAgent, ToAgent>;
  readonly hello: AgentHello;
  /** The rest of the grace period, if the device is draining. */
  readonly graceSeconds: number;
  /** The settings and rules at the start of the session. Later ones arrive as `assigned`. */
  readonly assignment: Assignment;
  readonly pools: Pick<PoolWatch, 'hasChanges' | 'scopeOf'>;
  readonly devices: DevicesRef;
  readonly jobs: () => JobRoutes;
  readonly placement: () => PlacementRef;
  readonly models: () => ModelsRef;
  readonly feed: FeedRef;
  readonly revive: Revive;
}

/** The number of completions is published at most this often. */
const COMPLETIONS_MS = 1_000;

/**
 * One device session; device.state.ts describes its states. The actor owns the session's lease, drain and published summary, and stops when the
 * session ends. It delegates shard attempts to DeviceAttempts, models to DeviceModels, stages of split models to DeviceStages and
 * completions to OpenGenerations.
 */
export const deviceActor = defineActor({
  protocol: DeviceProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: DeviceArgs) {
    const { services, link, hello } = args;
    const { sessionEpoch } = args.session;
    let row = withSettings(args.session.device, args.assignment);
    let gate = new DeviceGate(row, args.assignment.rules);
    const device = row.id;
    const token = String(sessionEpoch);
    let isTurnEndQueued = false;
    /** The feed has the current summary. */
    let isPublished = true;
    const publishSoon = throttle((run) => context.after(COMPLETIONS_MS, run), changed);
    const generations: OpenGenerations = new OpenGenerations({
      allows(scope) {
        const isAllowed = gate.allows(scope);
        // The engine keeps the prompt in its cache.
        if (isAllowed) erasures.holds(scope);
        return isAllowed;
      },
      onUse(model, by) {
        models.use(model, by);
        // A gap between two completions does not mean that the device is idle: the next heartbeat decides.
        if (by > 0) link.rest(false);
        if (by < 0 && draining.on) changed();
        publishSoon();
      },
      // A termination overtakes queued messages, so it is queued behind them.
      watch: (ref, generation) => context.watch(ref, () => void context.self.orphaned(generation)),
      routeOf: (model, isRevived) => stages.routeOf(model, isRevived),
      after: (ms, run) => context.after(ms, run),
      now: () => context.clock.now(),
    });
    const features = featuresOf(hello.capabilities);
    const poolLimits = new PoolLimits(features.has(MACHINE_LIMITS), hello.vitals, gate.membership);
    const firstVitals = poolLimits.vitals(context.clock.wall());
    const models = new DeviceModels({
      device,
      capabilities: hello.capabilities,
      vitals: firstVitals,
      command,
      found: (model) => void args.models().found({ device, ref: context.self, model }),
      taken: (share) => void args.placement().taken({ device, sessionEpoch, share }),
      now: () => context.clock.now(),
    });
    const slots = hello.capabilities.kinds.some((kind) => kind !== 'inference') ? hello.capabilities.slots : 0;
    const update = new DeviceUpdate({ command, drainChanged });
    const mustDrain = (): boolean => row.state === 'draining' || update.drains || hello.capabilities.checkOnly === true;
    const draining = new Draining(features, mustDrain());
    let load: number | null = null;
    const condition = new Condition(firstVitals, draining, () => context.clock.now());
    const downlink = createDownlink({ link, after: (ms, run) => context.after(ms, run), isSuspended: () => condition.isDisconnected });
    const stages: DeviceStages = new DeviceStages({
      context,
      device,
      hello,
      models,
      command,
      withdraw: (wanted) => downlink.remove(wanted),
      condition: () => ({ avoided: condition.wantedBack, draining: condition.takesNothing, isDisconnected: condition.isDisconnected }),
      devicePools: () => gate.membership.pools,
      rerouted: (model, route) => generations.rerouted(model, route, command),
      headLost: (model) => generations.headLost(model, command),
      changed() {
        if (stages.isBusy) link.rest(false);
        changed();
      },
      announce: announceServing,
    });
    const attempts = new DeviceAttempts({
      self: context.self,
      sessionEpoch,
      hello,
      features,
      voter: {
        device,
        publicKey: row.publicKey,
        principal: row.principal,
        hasProcessTree: features.has(PROCESS_TREE),
      },
      gate: () => gate,
      jobs: args.jobs,
      placement: args.placement,
      send: command,
      after: (ms, run) => context.after(ms, run),
      onChange(heldBefore) {
        // The heartbeat interval, and so the lease, depends on whether the device is busy. A lost connection does not extend the lease.
        if (heldBefore === 0 || (held.size === 0 && !condition.isDisconnected)) renewLease();
        changed();
      },
    });
    const { held } = attempts;
    const erasures = new DeviceErasures({
      send: command,
      now: () => context.clock.now(),
      confirm: (ids) => void args.devices.erased({ device, ids }),
      order: (scope) => void (features.has(ERASURE) && args.devices.mustErase({ device, scope })),
    });
    for (const scope of hello.scopes ?? []) erasures.holds(scope);
    erasures.check(gate.membership);

    poolLimits.tell(command);
    attempts.adopt(args.session.attempts);
    args.placement().session({
      device,
      sessionEpoch,
      ref: context.self,
      capabilities: { ...hello.capabilities, slots },
      vitals: firstVitals,
      draining: draining.on,
      isBuilder: row.builder,
      trusted: row.trusted,
      membership: gate.membership,
      held: held.all(),
    });
    renewLease();
    announceServing();
    generations.turn(condition.stay);
    if (hello.capabilities.models.length > 0) args.models().offered({ device, ref: context.self, models: hello.capabilities.models });
    for (const { model, isHead } of stages.held) if (isHead) args.models().foundHead({ device, ref: context.self, model });
    // The drain may have started or ended while the agent was disconnected.
    command(draining.turn(draining.on, args.graceSeconds));
    for (const generation of hello.generations ?? []) command({ type: 'reattach', generation });
    attempts.recall(args.session.attempts.map(({ fence }) => fence));
    // The device may have left a pool while it was disconnected.
    if (args.pools.hasChanges) {
      attempts.stopUnleased();
      evictAdopted(() => {});
    }
    args.feed.device(summary());
    context.onStop(end);
    context.showState(() => ({ ...summary(), suspended: condition.isDisconnected, attempts: held.fences, sessionEpoch }));

    function servingDevice(): ServingDevice {
      const { sequences = 1, site } = hello.capabilities;
      return {
        device,
        name: row.name,
        ref: context.self,
        memoryBytes: models.memoryBytes,
        gpuBytes: models.gpuBytes,
        offloadBytes: models.offloadBytes,
        capacity: sequences,
        loadsProjectors: features.has(PROJECTORS),
        draining: condition.takesNothing,
        avoided: condition.wantedBack,
        coolsDown: condition.coolsDown,
        site,
        trusted: row.trusted,
        ...gate.membership,
        limits: condition.vitals.limits,
        backends: stages.backends,
        stages: stages.held.map(({ model }) => model),
      };
    }

    /** Called after a change. Pools with a replica here are notified before the generations running here ask them for another replica. */
    function announceAvailability(): void {
      for (const pool of models.pools) {
        pool.avoid({ device, on: condition.wantedBack });
        pool.draining({ device, on: condition.takesNothing, coolsDown: condition.coolsDown });
      }
      stages.conditionChanged();
      announceServing();
      generations.turn(condition.stay);
    }

    function announceServing(): void {
      if (hello.capabilities.kinds.includes('inference')) args.models().serving(servingDevice());
    }

    /** The one place where a session learns that an admin has changed its device's pools, trust or name, or the rules of the pools. */
    function assigned(assignment: Assignment, done: () => void): void {
      const before = gate;
      row = withSettings(row, assignment);
      gate = new DeviceGate(row, assignment.rules);
      args.placement().assigned({ device, sessionEpoch, trusted: gate.trusted, membership: gate.membership });
      poolLimits.assign(gate.membership);
      poolLimits.tell(command);
      updateVitals(poolLimits.vitals(context.clock.wall()));
      args.placement().condition({ device, sessionEpoch, vitals: condition.vitals, load: load ?? 0, memoryFreeBytes: 0 });
      announceServing();
      const endsStages = gate.endsStagesOf(before) && stages.held.length > 0;
      const hasLostWork = [attempts.evict(), generations.evict(command), endsStages].includes(true);
      if (endsStages) stages.evict('an admin has changed its pools or its trust');
      // Unsent commands may contain that work. They are dropped with the session, and the next one stops what the agent still has.
      if (hasLostWork && downlink.isBehind()) link.close('the pools or the trust of the device have changed');
      erasures.check(gate.membership);
      changed();
      evictAdopted(done);
    }

    /** Stops the attempts from earlier sessions that the device may no longer have. Their jobs must be read first. */
    function evictAdopted(done: () => void): void {
      const scopes = attempts.adoptedJobs.map(async (job) => [job, await args.pools.scopeOf(job)] as const);
      if (scopes.length === 0) return done();
      context.pipe(Promise.all(scopes), (result) => {
        if (result.ok) attempts.evict(new Map(result.value));
        else link.close('the grid cannot check the attempts of the device right now');
        done();
      });
    }

    function renewLease(): void {
      // A device with work is detected as lost within 3 s of silence, an idle one when work is assigned to it.
      link.rest(held.size + generations.size === 0 && !stages.isBusy);
      const ttlMs = held.size > 0 ? BUSY_LEASE_MS : IDLE_LEASE_MS;
      void services.presence.set(device, token, ttlMs);
    }

    function summary(): DeviceSummary {
      const drained = draining.isDrained(held.size + generations.size + stages.owned);
      const modelsOnGpu = (gpu: number): number => models.onGpu(gpu);
      return deviceSummary(row, {
        running: Math.min(held.working, slots),
        completions: generations.size,
        tooHot: condition.tooHot,
        load,
        models: [...models.summaries, ...stages.summaries],
        drained,
        vitals: condition.vitals,
        modelsOnGpu,
        update: update.progress,
      });
    }

    function drainChanged(graceSeconds: number): void {
      const on = mustDrain();
      if (draining.on && !on) condition.becameAvailable();
      command(draining.turn(on, graceSeconds));
      announceAvailability();
      args.placement().hold({ device, sessionEpoch, why: 'draining', on });
      changed();
    }

    /** Publishes the summary and sends the pending commands after the messages that are already queued, so that they go out together. */
    function changed(): void {
      isPublished = false;
      if (isTurnEndQueued) return;
      isTurnEndQueued = true;
      context.self.turnEnded();
    }

    function command(message: ToAgent): boolean {
      if ((message.type === 'run' || message.type === 'runs') && message.terms !== undefined) erasures.holds(message.terms.scope);
      return downlink.send(message);
    }

    function beat(message: Extract<FromAgent, { type: 'beat' }>): void {
      const vitals = poolLimits.beat(message.vitals, context.clock.wall());
      if (load !== message.load || (vitals && showsOtherVitals(condition.vitals, vitals))) changed();
      load = message.load;
      if (vitals !== undefined) updateVitals(vitals);
      models.beat(message);
      args.placement().condition({ device, sessionEpoch, vitals: vitals ?? null, load, memoryFreeBytes: message.memoryFreeBytes });
      renewLease();
      args.devices.beat({ device, sessionEpoch });
    }

    function fromAgent(message: Exclude<FromAgent, StageMessage>): void {
      switch (message.type) {
        case 'beat':
          return beat(message);
        case 'vote':
        case 'votes':
        case 'offer':
        case 'attemptReport':
        case 'checkpoint':
        case 'offerFailedFiles':
          return attempts.relay(message);
        case 'attemptFailed':
        case 'attemptReleased':
          return attempts.ended(message, condition.mayRelease);
        case 'reclaimed':
          return attempts.reclaimed(message.fences);
        case 'drained':
          draining.answered();
          return changed();
        case 'erased':
          return erasures.erased(message.ids);
        case 'updateState':
          update.reported(message);
          return changed();
        case 'modelState':
          models.state(message);
          return changed();
        case 'tokens':
        case 'values':
        case 'generationEnding':
          return generations.report(message);
        case 'generationEnded':
          return generations.report(endForTenant(message, features));
        case 'reattached':
          return resumeGeneration(message);
        default:
          message satisfies never;
      }
    }

    /** A completion that an earlier coordinator started on this device. */
    function resumeGeneration(message: Extract<FromAgent, { type: 'reattached' }>): void {
      const { generation, model } = message;
      const owned = args.revive({ message, device, ref: context.self, allows: (scope) => gate.allows(scope) });
      if (owned === null) return void command({ type: 'cancelGeneration', generation });
      generations.add(generation, owned, model);
    }

    function updateVitals(now: Vitals): void {
      const wasTooHot = condition.tooHot;
      models.limit(now);
      if (condition.received(now)) announceAvailability();
      if (wasTooHot !== condition.tooHot) changed();
    }

    function end(): void {
      args.placement().withdraw({ device, sessionEpoch });
      attempts.notifyJobs('expired', 'the session of the device ended');
      generations.lost();
      void services.presence.remove(device, token);
      args.devices.changed(device);
    }

    return {
      ...generationHandlers(generations, downlink, features),
      ...stages.handlers(),
      leased: (grants) => attempts.leased(grants),
      reclaim: (fences) => attempts.reclaim(fences),
      promised: (share) => models.jobs(share),
      jobEnded: (job) => attempts.jobEnded(job),
      onRecord(leased) {
        for (const stray of attempts.strays(leased)) void takeBack(services, stray, context.clock.wall());
      },
      run: (commands) => attempts.run(commands.map((one) => poolLimits.restrict(one))),
      erase(orders) {
        // A command that is still in a batch must not follow the order.
        attempts.flush();
        erasures.offer(orders);
      },
      stopAttempt: (order) => attempts.stop(order),
      turnEnded() {
        isTurnEndQueued = false;
        attempts.flush();
        if (draining.isDrained(held.size + generations.size + stages.owned)) update.drained();
        if (!isPublished) args.feed.device(summary());
        isPublished = true;
      },
      votesAccepted: (fences) => attempts.votesAccepted(fences),
      voteSettled: (outcome) => attempts.voteAnswered(outcome),
      upload({ fence, put }) {
        attempts.offerAnswered(fence);
        command({ type: 'upload', fence, ...(put === undefined ? {} : { put }) });
      },
      uploadFailedFiles({ files, ...permit }) {
        attempts.failedFilesPermitted(permit.fence, files);
        command({ type: 'uploadCheckpoint', ...permit, sha256: files.sha256 });
      },
      uploadCheckpoint: (permit) => void command({ type: 'uploadCheckpoint', ...permit }),
      fromAgent({ message, consumed }) {
        if (isStageMessage(message)) return stages.fromAgent(message, consumed);
        try {
          fromAgent(message);
        } finally {
          consumed();
        }
      },
      suspended() {
        args.placement().hold({ device, sessionEpoch, why: 'suspended', on: true });
        condition.isDisconnected = true;
        stages.conditionChanged();
        generations.turn(condition.stay);
        context.after(SUSPECT_MS, () => {
          if (condition.isDisconnected) attempts.notifyJobs('suspect', 'the socket was lost and not resumed at once');
        });
      },
      resumed() {
        condition.isDisconnected = false;
        stages.conditionChanged();
        args.placement().hold({ device, sessionEpoch, why: 'suspended', on: false });
        renewLease();
        generations.turn(condition.stay);
      },
      closed(reason) {
        services.log.info({ device, reason }, 'session ended');
        context.stop();
      },
      leaseExpired() {
        link.close('no heartbeat within the lease');
      },
      unloadModel: ({ model, pool }) => models.unload(model, pool),
      loadModel: (order) => models.load(order),
      keepModel: (model) => models.keeps(model),
      reportHeld: (job) => attempts.reportTo(job),
      recall: (fences) => attempts.recall(fences),
      drain({ on, graceSeconds }) {
        row = { ...row, state: on ? 'draining' : 'present' };
        args.devices.drainOrdered({ device, sessionEpoch, graceSeconds: on ? graceSeconds : null });
        drainChanged(graceSeconds);
      },
      assigned: (assignment) => context.answerLater<void>((reply) => assigned(assignment, () => reply.resolve())),
      update: (order) => update.start(order),
      revoke() {
        row = { ...row, state: 'revoked' };
        link.close('the device was revoked');
      },
      summary,
    };
  },
});
