import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { Revive } from '#actors/generation/revive.ts';
import type { AttemptEvent, JobsRef } from '#actors/job/jobs.protocol.ts';
import type { ModelsRef, ServingDevice } from '#actors/model-pool/model-pool.protocol.ts';
import type { AttemptOutcome, PlacementRef } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { AgentHello, FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import { ATTEMPT_REPORTS } from '#contract/agent/attempt-report.ts';
import { isDiskFull, type Vitals } from '#contract/agent/vitals.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { PROJECTORS } from '#contract/inference/chat-image.ts';
import { PROCESS_TREE } from '#contract/jobs/process-fields.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import { MAX_VOTE_BATCH } from '#contract/receipts/vote-batch.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { LinkSession } from '#runtime/link/session.ts';
import type { AttemptRow, Session } from '#store/rows.ts';

import { attemptEndOf } from './attempt-ends.ts';
import { AwaitedCommands } from './awaited-commands.ts';
import { createCommandBatcher } from './command-batcher.ts';
import { Condition } from './condition.ts';
import { DeviceModels } from './device-models.ts';
import { DeviceUpdate } from './device-update.ts';
import { deviceSummary } from './device-view.ts';
import { DeviceProtocol } from './device.protocol.ts';
import { BUSY_LEASE_MS, IDLE_LEASE_MS, SUSPECT_MS } from './device.state.ts';
import { createDownlink } from './downlink.ts';
import { Draining } from './draining.ts';
import { HeldAttempts, type HeldAttempt } from './held-attempts.ts';
import { OpenGenerations, refuse, refuseAsTooOld } from './open-generations.ts';
import { SeenEpochs } from './seen-epochs.ts';
import {
  canAudit, commandInItsWords, endForItsTenant, GENERATION_2, inItsWords, lacksTokenizer, receiptInItsWords, refusalOf, taskInItsWords, tenantInItsWords,
  RECALL, STOP_EPOCHS,
} from './spoken-version.ts'; // prettier-ignore
import { takeBack } from './stray-leases.ts';
import { createVoteRelay } from './vote-relay.ts';
import type { DevicesRef } from './devices.protocol.ts';
import { ReportRelay } from './report-relay.ts';

export interface DeviceArgs {
  readonly services: Services;
  readonly session: Session;
  readonly link: LinkSession<FromAgent, ToAgent>;
  readonly hello: AgentHello;
  /** What is left of its drain's grace, if it drains. */
  readonly graceSeconds: number;
  readonly devices: DevicesRef;
  readonly jobs: () => JobsRef;
  readonly placement: () => PlacementRef;
  readonly models: () => ModelsRef;
  readonly feed: FeedRef;
  readonly revive: Revive;
}

/** The job that a slot was leased for may be restarting; after this time the slot is released to other jobs. */
const COMMAND_WITHIN_MS = 10_000;

/** One device session; its states are described in device.state.ts. The actor stops when the session ends. */
export const deviceActor = defineActor({
  protocol: DeviceProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: DeviceArgs) {
    const { services, link, hello } = args;
    const { sessionEpoch } = args.session;
    let row = args.session.device;
    const device = row.id;
    const token = String(sessionEpoch);
    const attempts = new HeldAttempts(hello.held);
    const awaited = new AwaitedCommands();
    const epochs = new SeenEpochs(hello.epochs);
    let turnEnds = false;
    /** The feed knows how this device is. */
    let isShown = true;
    const generations = new OpenGenerations({
      onUse(model, by) {
        models.use(model, by);
        // A gap between two completions does not mean that the device is idle: the next heartbeat decides.
        if (by > 0) link.rest(false);
        if (by < 0 && draining.on) changed();
      },
      // The news of an end overtakes what was said before it: that comes first.
      watch: (ref, generation) => context.watch(ref, () => void context.self.orphaned(generation)),
      after: (ms, run) => context.after(ms, run),
      now: () => context.clock.now(),
    });
    const models = new DeviceModels({
      device,
      capabilities: hello.capabilities,
      vitals: hello.vitals,
      command,
      found: (model) => void args.models().found({ device, ref: context.self, model }),
      taken: (share) => void args.placement().taken({ device, sessionEpoch, share }),
      now: () => context.clock.now(),
    });
    const features = new Set(hello.capabilities.features);
    const hasProcessTree = features.has(PROCESS_TREE);
    const slots = hello.capabilities.kinds.some((kind) => kind !== 'inference') ? hello.capabilities.slots : 0;
    const update = new DeviceUpdate({ command, drainChanged });
    const mustDrain = (): boolean => row.state === 'draining' || update.drains || hello.capabilities.checkOnly === true;
    const draining = new Draining(features, mustDrain());
    let load: number | null = null;
    const condition = new Condition(hello.vitals, draining, () => context.clock.now());
    const downlink = createDownlink({ link, after: (ms, run) => context.after(ms, run), isSuspended: () => condition.unheard });
    const batcher = createCommandBatcher({ features, send: command, after: (ms, run) => context.after(ms, run) });
    const reports = features.has(ATTEMPT_REPORTS) ? new ReportRelay(device, args.jobs) : null;
    const relay = createVoteRelay({
      attempts,
      jobs: args.jobs,
      sender: () => ({
        device,
        publicKey: row.publicKey,
        principal: row.principal,
        trusted: row.trusted,
        hasProcessTree,
        from: context.self,
      }),
      vacated: (fences) => void args.placement().vacated({ device, sessionEpoch, fences }),
    });

    reportAttempts(args.session.attempts);
    args.placement().session({
      device,
      sessionEpoch,
      ref: context.self,
      capabilities: { ...hello.capabilities, slots },
      vitals: hello.vitals,
      draining: draining.on,
      held: attempts.all(),
    });
    renewLease();
    tellModels();
    generations.turn(condition.stay);
    if (hello.capabilities.models.length > 0) args.models().offered({ device, ref: context.self, models: hello.capabilities.models });
    // It may have changed while the agent was away.
    command(draining.turn(draining.on, args.graceSeconds));
    for (const generation of hello.generations ?? []) command({ type: 'reattach', generation });
    recall(args.session.attempts.map(({ fence }) => fence));
    args.feed.device(summary());
    context.onStop(end);
    context.showState(() => ({ ...summary(), suspended: condition.unheard, attempts: attempts.fences, sessionEpoch }));

    /** Tells each job which attempts came back with this session. */
    function reportAttempts(leased: readonly AttemptRow[]): void {
      const held = new Set(hello.held.map(fenceText));
      const found = leased.map((attempt) => ({ attempt, held: held.has(fenceText(attempt.fence)), device: context.self }));
      for (const { attempt, held: isHeld } of found) {
        const { job, index, fence } = attempt;
        if (isHeld) hold({ job, index, fence });
      }
      if (found.length > 0) args.jobs().report(found);
    }

    /** The record has no votes for these leases. Of one that is not here any more, a fail-over may have lost the vote. */
    function recall(leased: readonly Fence[]): void {
      const gone = leased.filter((fence) => !attempts.has(fence) && !awaited.has(fence));
      if (gone.length === 0 || !features.has(RECALL)) return;
      attempts.recalled(gone);
      // An acknowledgement that came after the question would put its vote aside again.
      batcher.sendAccepted();
      for (let n = 0; n < gone.length; n += MAX_VOTE_BATCH) command({ type: 'recall', fences: gone.slice(n, n + MAX_VOTE_BATCH) });
    }

    function servingDevice(): ServingDevice {
      const { memoryBytes, sequences = 1 } = hello.capabilities;
      return {
        device,
        name: row.name,
        ref: context.self,
        memoryBytes,
        gpuBytes: models.gpuBytes,
        offloadBytes: models.offloadBytes,
        capacity: sequences,
        loadsProjectors: features.has(PROJECTORS),
        draining: condition.takesNothing,
        avoided: condition.wantedBack,
        coolsDown: condition.coolsDown,
      };
    }

    /** Called after a change. Pools with a replica here are notified before the generations running here ask them for another replica. */
    function tellWhoseItIs(): void {
      for (const pool of models.pools) {
        pool.avoid({ device, on: condition.wantedBack });
        pool.draining({ device, on: condition.takesNothing, coolsDown: condition.coolsDown });
      }
      tellModels();
      generations.turn(condition.stay);
    }

    function tellModels(): void {
      if (hello.capabilities.kinds.includes('inference')) args.models().serving(servingDevice());
    }

    function freed(fences: readonly Fence[], outcome: AttemptOutcome): void {
      if (fences.length > 0) args.placement().freed({ device, sessionEpoch, fences, outcome });
    }

    /** A device with work is detected as lost within 3 s of silence; the others when work is assigned to them. */
    function rest(): void {
      link.rest(attempts.size + generations.size === 0);
    }

    function renewLease(): void {
      rest();
      const ttlMs = attempts.size > 0 ? BUSY_LEASE_MS : IDLE_LEASE_MS;
      void services.presence.set(device, token, ttlMs);
    }

    function summary(): DeviceSummary {
      const drained = draining.isDrained(attempts.size + generations.size);
      const modelsOnGpu = (gpu: number): number => models.onGpu(gpu);
      return deviceSummary(row, {
        running: attempts.working,
        load,
        models: models.summaries,
        drained,
        vitals: condition.vitals,
        modelsOnGpu,
        update: update.progress,
      });
    }

    function drainChanged(graceSeconds: number): void {
      const on = mustDrain();
      if (draining.on && !on) condition.lentAgain();
      command(draining.turn(on, graceSeconds));
      tellWhoseItIs();
      args.placement().hold({ device, sessionEpoch, why: 'draining', on });
      changed();
    }

    function changed(): void {
      isShown = false;
      endTurn();
    }

    /** Behind what already waits for this actor, so that what belongs together goes out together. */
    function endTurn(): void {
      if (turnEnds) return;
      turnEnds = true;
      context.self.turnEnded();
    }

    function command(message: ToAgent): boolean {
      return downlink.send(message);
    }

    function hold(attempt: HeldAttempt): void {
      attempts.add(attempt);
      reports?.held(attempt);
    }

    function release(fence: Fence, outcome: AttemptOutcome): HeldAttempt | undefined {
      return releaseAll([fence], outcome)[0];
    }

    function releaseAll(fences: readonly Fence[], outcome: AttemptOutcome): readonly HeldAttempt[] {
      const released = attempts.remove(fences);
      if (released.length === 0) return released;
      for (const attempt of released) reports?.released(attempt);
      freed(
        released.map(({ fence }) => fence),
        outcome,
      );
      // An agent with nothing to do beats rarely: the short lease of a busy one would end its session.
      // One whose socket is lost has not said that it lives: nothing lengthens its lease.
      if (attempts.size === 0 && !condition.unheard) renewLease();
      changed();
      return released;
    }

    function tellJobs(event: AttemptEvent['event'], reason: string): void {
      for (const { job, index, fence } of attempts.all()) args.jobs().attempt({ job, index, fence, event, reason });
    }

    function fromAgent(message: FromAgent): void {
      switch (message.type) {
        case 'beat':
          // Users see these two figures; a heartbeat that changes neither is not published.
          if (load !== message.load || (message.vitals && String(condition.vitals.gpuUsedBytes) !== String(message.vitals.gpuUsedBytes)))
            changed();
          load = message.load;
          if (message.vitals !== undefined) heed(message.vitals);
          models.beat(message);
          args
            .placement()
            .condition({ device, sessionEpoch, vitals: message.vitals ?? null, load, memoryFreeBytes: message.memoryFreeBytes });
          renewLease();
          args.devices.beat({ device, sessionEpoch });
          return;
        case 'vote':
        case 'votes':
        case 'offer':
          return relay.heard(message);
        case 'attemptReport':
          return reports?.received(message);
        case 'attemptFailed':
        case 'attemptReleased': {
          const { fence, reason } = message;
          const { event, outcome } = attemptEndOf(message, condition.mayGiveBack);
          const known = release(fence, outcome);
          if (known !== undefined) args.jobs().attempt({ job: known.job, index: known.index, fence, event, reason });
          return;
        }
        case 'drained':
          draining.answered();
          return changed();
        case 'updateState':
          update.reported(message);
          return changed();
        case 'checkpoint': {
          const known = attempts.get(message.fence);
          if (known !== undefined) args.jobs().checkpoint({ job: known.job, index: known.index, device, from: context.self, message });
          return;
        }
        case 'modelState':
          models.state(message);
          return changed();
        case 'tokens':
        case 'values':
          return generations.report(message);
        case 'generationEnded':
          return generations.report(endForItsTenant(message, features));
        case 'reattached':
          return takeUp(message);
        default:
          message satisfies never;
      }
    }

    /** A completion that an earlier coordinator started on this device. */
    function takeUp(message: Extract<FromAgent, { type: 'reattached' }>): void {
      const { generation, model } = message;
      const owner = args.revive({ message, device, ref: context.self });
      if (owner === null) return void command({ type: 'cancelGeneration', generation });
      generations.add(generation, owner, model);
    }

    function heed(now: Vitals): void {
      const wasPaused = condition.paused;
      if (isDiskFull(now) !== isDiskFull(condition.vitals)) changed();
      const isNews = condition.heard(now);
      if (wasPaused || condition.paused) changed();
      if (isNews) tellWhoseItIs();
    }

    function end(): void {
      args.placement().withdraw({ device, sessionEpoch });
      tellJobs('expired', 'the session of the device ended');
      generations.lost();
      void services.presence.remove(device, token);
      args.devices.changed(device);
    }

    return {
      leased({ job, fences }) {
        awaited.add(job, fences);
        context.after(COMMAND_WITHIN_MS, () => freed(awaited.giveUp(fences), 'none'));
      },
      promised: (share) => models.jobs(share),
      jobEnded(job) {
        freed(awaited.giveUp(awaited.ofJob(job)), 'none');
      },
      onRecord(leased) {
        const strays = leased.filter(({ fence }) => !attempts.has(fence) && !awaited.has(fence));
        recall(strays.map(({ fence }) => fence));
        for (const stray of strays) void takeBack(services, stray, context.clock.wall());
      },
      run(commands) {
        const before = attempts.size;
        for (const message of commands) {
          const { fence, job, shard: index } = message;
          if (!awaited.came(fence)) {
            args.jobs().attempt({ job, index, fence, event: 'released', reason: 'its slot was given to others' });
            continue;
          }
          // Sent all the same it would end the session, and with it everything that runs there.
          const refusal = refusalOf(message, features);
          if (refusal !== null) {
            freed([fence], 'failed');
            args.jobs().attempt({ job, index, fence, event: 'failed', reason: refusal });
            continue;
          }
          hold({ job, index, fence });
          epochs.admit(message.partition, fence.epoch);
          batcher.run(commandInItsWords(message, features));
        }
        if (attempts.size === before) return;
        changed();
        if (before === 0) renewLease();
      },
      stopAttempt({ partition, fence, epoch = fence.epoch, reason, failed }) {
        // No command of it has come, and none will.
        if (awaited.has(fence)) return freed(awaited.giveUp([fence]), 'none');
        const said = features.has(STOP_EPOCHS) ? { epoch } : {};
        // The agent would go on with the attempt, so its slot stays taken.
        if (!epochs.admit(partition, said.epoch ?? fence.epoch)) return;
        batcher.sendRuns();
        command({ type: 'stop', partition, fence, ...said, reason });
        release(fence, failed === true ? 'failed' : 'none');
      },
      turnEnded() {
        turnEnds = false;
        batcher.sendRuns();
        if (draining.isDrained(attempts.size + generations.size)) update.drained();
        if (!isShown) args.feed.device(summary());
        isShown = true;
      },
      votesAccepted(fences) {
        batcher.accept(fences);
        releaseAll(fences, 'accepted');
      },
      voteSettled({ fence, outcome, reason }) {
        command({ type: 'voteSettled', fence, outcome, ...(reason === undefined ? {} : { reason: reason.slice(0, 500) }) });
        release(fence, outcome === 'accepted' ? 'accepted' : 'none');
      },
      upload({ fence, put }) {
        attempts.answered(fence);
        command({ type: 'upload', fence, ...(put === undefined ? {} : { put }) });
      },
      uploadCheckpoint: (leave) => void command({ type: 'uploadCheckpoint', ...leave }),
      fromAgent({ message, consumed }) {
        try {
          fromAgent(message);
        } finally {
          consumed();
        }
      },
      suspended() {
        args.placement().hold({ device, sessionEpoch, why: 'suspended', on: true });
        condition.unheard = true;
        generations.turn(condition.stay);
        context.after(SUSPECT_MS, () => {
          if (condition.unheard) tellJobs('suspect', 'the socket was lost and not resumed at once');
        });
      },
      resumed() {
        condition.unheard = false;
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
      generate({ generation, model, request, tenant, owner, home, note, receipt }) {
        const spoken = inItsWords(request, features);
        if (spoken === null) return refuseAsTooOld(generation, owner);
        const kept = note === undefined || !features.has(GENERATION_2) ? {} : { note };
        const signed = receipt ? receiptInItsWords(request, features) : {};
        const whose = tenantInItsWords(tenant, features);
        generations.begin(owner, { type: 'generate', generation, model, ...spoken, ...whose, ...kept, ...signed }, command, home);
      },
      compute({ generation, model, task, tenant, owner }) {
        if (lacksTokenizer(task, features)) return refuseAsTooOld(generation, owner);
        if (task.kind === 'audit' && !canAudit(task.request, features, task))
          return refuse(generation, owner, 'UNSUPPORTED', 'the agent of the device is too old for audits');
        const whose = tenantInItsWords(tenant, features);
        generations.begin(owner, { type: 'compute', generation, model, task: taskInItsWords(task, features), ...whose }, command);
      },
      cancelGeneration(generation) {
        generations.close(generation);
        const unsent = downlink.remove((m) => (m.type === 'generate' || m.type === 'compute') && m.generation === generation);
        if (!unsent) command({ type: 'cancelGeneration', generation });
      },
      orphaned: (generation) => generations.orphaned(generation, command),
      reportHeld(job) {
        if (attempts.size === 0) return;
        const held = attempts.all().filter((attempt) => attempt.job === job);
        if (held.length > 0) args.jobs().report(held.map((attempt) => ({ attempt, held: true, device: context.self })));
        relay.repeat(job);
      },
      recall,
      drain({ on, graceSeconds }) {
        row = { ...row, state: on ? 'draining' : 'present' };
        args.devices.drainOrdered({ device, sessionEpoch, graceSeconds: on ? graceSeconds : null });
        drainChanged(graceSeconds);
      },
      update: (order) => update.start(order),
      revoke() {
        row = { ...row, state: 'revoked' };
        link.close('the device was revoked');
      },
      summary,
    };
  },
});
