import { isDeepStrictEqual } from 'node:util';

import { OVER_LIMITS_REASON } from '#agent/attempt/within-limits.ts';
import { GenerationLogs } from '#agent/models/generation-logs.ts';
import type { ModelsArgs } from '#agent/models/models.actor.ts';
import type { AgentHello } from '#contract/agent/agent-link.ts';
import { ceilingsOf, limitWords } from '#contract/agent/machine-limits.ts';
import { MODEL_BARS, modelBarOf } from '#contract/agent/model-bars.ts';
import { defineActor } from '#runtime/actor/actor.ts';

import { createDrain } from './drain.ts';
import { handBackStep } from './hand-back.ts';
import { Heartbeat } from './heartbeat.ts';
import type { LinkArgs } from './link-args.ts';
import { pauseReason, LinkAttempts } from './link-attempts.ts';
import { LinkCommands, type LinkParts } from './link-commands.ts';
import { LinkErasures } from './link-erasures.ts';
import { createExecs } from './link-execs.ts';
import { LinkResults } from './link-results.ts';
import { type LinkContext, LinkProtocol } from './link.protocol.ts';
import { Uplink } from './uplink.ts';
import { availabilityOf } from './vitals-log.ts';

function createParts(context: LinkContext, args: LinkArgs): LinkParts {
  const unfinished = (): number => attempts.size + results.fences().length;
  const uplink = new Uplink(context, args.openLink, hello);
  const drain = createDrain({
    now: () => context.clock.now(),
    after: (ms, run) => context.after(ms, run),
    unfinished,
    hasHandler: () => attempts.started().some(({ command }) => command.checkpoint?.signal !== undefined),
    close: () => attempts.started().forEach(({ ref }) => ref?.checkpointNow()),
    release: () => attempts.releaseAll('the machine is draining and its grace period has ended'),
    drained: () => void uplink.send({ type: 'drained' }),
  });
  const results = new LinkResults(context, args, uplink, () => drain.check());
  const heartbeat = new Heartbeat(context, args, uplink, {
    running: () => attempts.started().length,
    unfinished,
    available: (readings) => attempts.seats.withoutIdle(readings),
    suspended() {
      const delayed = args.bulk?.delayed() ?? [];
      const uploads = delayed.filter((fence) => results.outbox.needsUpload(fence)).map(({ seq }) => seq);
      return [...attempts.suspended(new Set(delayed.map(({ seq }) => seq))), ...new Set(uploads)];
    },
    displaced: () => attempts.displaced().map(({ command }) => command.fence.seq),
    lending: () => attempts.started().flatMap(({ command, policy }) => (policy?.lends === true ? command.fence.seq : [])),
    tick(ms) {
      attempts.countRunTime(ms);
      attempts.memory.reviewSuspended();
      void args.journal.tidy(uplink.isConnected ? results.outbox.uploading() : []);
      if (uplink.isConnected) results.outbox.send();
    },
  });
  const attempts: LinkAttempts = new LinkAttempts(context, args, { uplink, heartbeat, drain });
  const logs = new GenerationLogs({ after: (ms, run) => context.after(ms, run), send: uplink.report });
  // An unknown presence counts as present.
  const isInUse = (): boolean => heartbeat.vitals.owner === 'present' || heartbeat.vitals.owner === 'unknown';
  const room: ModelsArgs['room'] = () => {
    const { cores, memoryMiB } = ceilingsOf(heartbeat.vitals.limits);
    const { reserved } = attempts;
    return { maxCores: cores, cores: cores - reserved.cores, memoryMiB: memoryMiB - reserved.memoryMiB };
  };
  const memory: ModelsArgs['memory'] = {
    read: () => attempts.memory.machineBytes(),
    report(saved, modelBytes) {
      heartbeat.updateSaved(saved);
      attempts.memory.modelsMeasured(modelBytes);
    },
  };
  const modelArgs = {
    ...args.modelArgs,
    upstreams: args.upstreams,
    send: uplink.report,
    logs,
    isInUse,
    room,
    memory,
    contribute: args.contribute,
  };
  const models = context.spawn({ id: 'models', actor: args.models, restart: 'permanent', args: modelArgs });
  const erasures = new LinkErasures(context, args, { uplink, attempts, results, models, logs });
  const execs = createExecs(attempts, heartbeat, (ms, run) => context.after(ms, run), uplink.report);

  /** Lists what the agent still holds, which the grid compares with its leases. */
  function hello(): AgentHello {
    const { held, ...attemptDetails } = attempts.inventory();
    const stages = args.modelArgs.stages?.stageStore.inventory();
    const state = {
      vitals: heartbeat.vitalsToReport,
      held: [...held, ...results.fences()],
      epochs: args.epochs.all(),
      generations: logs.ids(),
    };
    const capabilities = args.upstreams?.addTo(args.capabilities) ?? args.capabilities;
    return { capabilities, ...state, ...attemptDetails, ...erasures.inventory(), ...(stages && { stages }) };
  }

  return { uplink, heartbeat, drain, attempts, results, erasures, execs, models, logs };
}

export const linkActor = defineActor({
  protocol: LinkProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: LinkArgs) {
    args.bulk?.update(args.vitals);
    const parts = createParts(context, args);
    const { uplink, heartbeat, drain, attempts, results, models, logs } = parts;
    const commands = new LinkCommands(args, parts);
    let sensed = args.vitals;
    context.onStop(() => {
      attempts.seats.end();
      return attempts.seats.endIdle();
    });
    context.onStop(() => parts.execs.closeTunnels());
    context.onStop(() => results.close());
    context.onStop(() => args.peerService?.close());
    context.onStop(() => uplink.link.close());
    context.onStop(args.watchVitals((reading) => void context.self.vitals(reading)));

    return {
      opened({ resumed }) {
        uplink.isConnected = true;
        args.onState(true);
        if (!resumed) {
          uplink.restart();
          parts.execs.closeTunnels();
          logs.detach();
          // While the machine may not serve models, the coordinator would not take over its idle ones.
          if (modelBarOf(heartbeat.vitals) !== undefined) models.unloadIdle();
          models.abandon();
          results.restart();
          args.peerService?.restart();
          attempts.dropQueued();
          // The new session would not report the end of their jobs.
          attempts.seats.end();
          for (const { ref, lease } of attempts.started()) {
            ref?.offerAgain();
            // The coordinator of the new session sends no calls for a lease that it has not opened.
            lease?.close();
          }
        }
        results.outbox.send();
        heartbeat.opened();
        args.peerService?.review(heartbeat.vitals, drain.on);
        attempts.conditionChanged();
      },
      message({ message, consumed }) {
        const carryOut = (): Promise<void> =>
          commands.carryOut(message).finally(() => {
            consumed();
            if (heartbeat.savedBytes > 0 && (message.type === 'run' || message.type === 'runs')) models.reviewMemory('claim');
          });
        // A new lease may be for the shard of a recalled vote, which is sent first. Heartbeats and other commands do not wait.
        const affectsLeases = ['run', 'runs', 'reclaim', 'displace', 'endLease'].includes(message.type);
        const recalling = affectsLeases ? results.outbox.recalling() : null;
        return recalling === null ? carryOut() : context.pipe(recalling, carryOut);
      },
      suspended() {
        uplink.isConnected = false;
        args.onState(false);
        attempts.conditionChanged();
      },
      refused({ reason, final }) {
        uplink.isConnected = false;
        const cause = reason === 'wrong-server' ? ': another grid answers at its address, or grid.json in its state folder is damaged' : '';
        args.log.warn({ reason, final }, `the grid refuses this device${cause}`);
        if (final) args.onRefused(reason);
      },
      checkpoint: (message) => attempts.checkpoint(message),
      saved: ({ fence, problem }) => attempts.attemptOf(fence)?.preemption?.saved(problem),
      handBack: () => handBackStep(parts, args, sensed),
      vacated: (fence) => attempts.vacate(fence),
      finished(result) {
        const { fence, seconds } = result.vote;
        if (attempts.has(fence)) args.contribute?.({ shards: 1, coreSeconds: seconds * attempts.coresOf(fence) });
        const command = attempts.attemptOf(fence)?.command;
        // The lease may have been taken back while the last byte was written. An attempt keeps its files until its output is moved.
        if (attempts.ended(fence)) results.add(result, command, () => result.output !== undefined && attempts.stopActor(fence));
      },
      failed(failure) {
        if (!attempts.ended(failure.fence)) return;
        uplink.failed(failure, failure);
        drain.check();
      },
      vitals(reading) {
        sensed = reading;
        if (attempts.isStopping) return;
        const before = heartbeat.vitals;
        const ownerChanged = reading.owner !== before.owner;
        const pauseChanged = reading.paused?.until !== before.paused?.until;
        args.bulk?.update(reading);
        heartbeat.updateVitals(reading);
        models.reviewMemory('reading');
        args.peerService?.review(reading, drain.on);
        if (!isDeepStrictEqual(reading.limits, before.limits)) {
          args.log.info({ limits: (reading.limits ?? []).flatMap(limitWords) }, 'the limits of this machine have changed');
          attempts.limitsChanged();
          models.limited();
        }
        attempts.conditionChanged();
        if (ownerChanged || pauseChanged) args.log.info({}, availabilityOf(reading));
        if (ownerChanged) models.inUse();
        if (pauseChanged && reading.paused !== undefined) models.unloadAll(pauseReason(reading));
        const restriction = modelBarOf(reading);
        if (restriction !== undefined && restriction !== modelBarOf(before))
          models[restriction === 'models' ? 'unloadAll' : 'cancelLoads'](MODEL_BARS[restriction]);
      },
      activity: () => ({
        isConnected: uplink.isConnected,
        isDraining: drain.on,
        isTooHot: heartbeat.isTooHot,
        vitals: heartbeat.vitals,
        shards: attempts.describe(),
        transfers: args.bulk?.describe() ?? [],
        hasVotes: results.fences().length > 0,
      }),
      unloadIdleModels: () => void models.unloadIdle(),
      diskExceeded() {
        attempts.releaseAll(OVER_LIMITS_REASON);
        models.unloadAll(OVER_LIMITS_REASON);
      },
      report: () => ({ connected: uplink.isConnected, running: attempts.started().length, unsettledVotes: results.fences().length }),
    };
  },
});
