import { isDeepStrictEqual } from 'node:util';

import type { AttemptFailure } from '#agent/attempt/attempt-failure.ts';
import type { AttemptRef } from '#agent/attempt/attempt.protocol.ts';
import { createVoteSigner } from '#agent/attempt/vote-signer.ts';
import { GenerationLogs } from '#agent/models/generation-logs.ts';
import type { ModelsRef } from '#agent/models/models.protocol.ts';
import { laneOfReport } from '#contract/agent/agent-lanes.ts';
import { commandsOf, type AgentHello, type FromAgent, resultTimeoutMs, type RunCommand, type ToAgent } from '#contract/agent/agent-link.ts';
import { LOWER_EPOCH } from '#contract/agent/legacy/failure-texts.ts';
import { isDiskFull, isTooHot, isWantedBack, type Disturbance, type Vitals } from '#contract/agent/vitals.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import { defineActor, type Settled } from '#runtime/actor/actor.ts';
import { Backlog } from '#runtime/link/backlog.ts';

import { createDrain } from './drain.ts';
import { tellModels } from './model-commands.ts';
import { createOutbox } from './outbox.ts';
import { Preemption } from './preemption.ts';
import { createResultWriter } from './result-writer.ts';
import type { SessionArgs } from './session-args.ts';
import { SessionProtocol } from './session.protocol.ts';
import { availabilityOf } from './vitals-log.ts';

/** The heartbeat interval while attempts are held, and otherwise. The grid's leases are several times as long. */
const HEARTBEAT_MS = 1_000;
const IDLE_HEARTBEAT_MS = 15_000;

/** Reports that may wait for room in the link's window. Those of models are exempt. */
const MAX_WAITING = 65_536;

/** Most remembered stops are of attempts that had already ended; far fewer commands are ever in flight. */
const STOPS_REMEMBERED = 10_000;

/** The maximum length of a failure reason, which is sent to the grid and shown to users. */
const REASON_LIMIT = 2_000;
const CANNOT_WRITE: AttemptFailure = { reason: 'its machine cannot write to its disk', fault: 'machine' };
const PAUSED = 'its machine was paused by its owner';

interface HeldAttempt extends Pick<RunCommand, 'fence' | 'job' | 'shard' | 'gpus'> {
  readonly ref: AttemptRef;
  /** Null if the coordinator does not accept released attempts. */
  readonly preemption: Preemption | null;
  readonly through: readonly Disturbance[];
}

function rethrow(result: Settled<unknown>): void {
  if (!result.ok) throw result.error;
}

export const sessionActor = defineActor({
  protocol: SessionProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: SessionArgs) {
    const { journal, epochs, log } = args;
    const attempts = new Map<string, HeldAttempt>();
    /** Stops for attempts that are not running here: they have ended, or their command has not arrived yet. */
    const stoppedEarly = new Set<string>();
    let connected = false;
    /** Which fields of a failure the coordinator of this session understands. */
    let takes = { fault: false, cause: false };
    let vitals = args.vitals;
    let tooHot = isTooHot(vitals, false);
    /** The vitals that were last sent on this connection. */
    let reported: Vitals | null = null;
    const signer = createVoteSigner({ key: args.key, slots: args.capabilities.slots, after: (ms, run) => context.after(ms, run) });

    const outbox = createOutbox({
      journal,
      log,
      now: () => context.clock.now(),
      after: (ms, run) => context.after(ms, run),
      pipe: (work, then) => context.pipe(work, then),
      send: (message) => send(message),
      isConnected: () => connected,
      upload: args.upload,
      refused({ fence, job, shard }, { message: reason, failure: cause }) {
        log.warn({ job, shard, fence: fenceText(fence), reason }, 'the object store refused an output');
        tellFailed({ fence, job, shard }, { reason: reason.slice(0, REASON_LIMIT), cause });
        settle(fence);
      },
    });
    const writer = createResultWriter({
      journal,
      log,
      pipe: (work, then) => context.pipe(work, then),
      dropped(vote) {
        outbox.forget(vote.fence);
        tellFailed(vote, { reason: 'its machine had no space left for pending results', fault: 'machine' });
      },
    });
    context.onStop(() => writer.idle());
    context.onStop(() => outbox.close());

    const drain = createDrain({
      now: () => context.clock.now(),
      after: (ms, run) => context.after(ms, run),
      unfinished,
      close: () => {
        for (const { ref } of attempts.values()) ref.checkpointNow();
      },
      release: () => {
        for (const held of attempts.values()) release(held, 'the machine is draining and its grace period has ended');
      },
      drained: () => void send({ type: 'drained' }),
    });

    const logs = new GenerationLogs({
      after: (ms, run) => context.after(ms, run),
      send: sendReport,
    });
    const models: ModelsRef = context.spawn({
      id: 'models',
      actor: args.models,
      restart: 'permanent',
      args: {
        ...args.modelArgs,
        send: sendReport,
        logs,
        // An unknown presence counts as present.
        isInUse: () => vitals.owner === 'present' || vitals.owner === 'unknown',
      },
    });

    const link = args.openLink(
      {
        onOpen: ({ resumed }) => void context.self.opened({ resumed }),
        onMessage(message) {
          const { promise, resolve } = Promise.withResolvers<void>();
          // This makes the link end the session, so the grid takes back what it sent.
          if (context.self.message({ message, consumed: resolve }) === 'full')
            throw new Error(`no capacity for the command ${message.type}`);
          return promise;
        },
        onSuspended: () => void context.self.suspended(),
        onRefused: (reason, final) => void context.self.refused({ reason, final }),
        onRoom: () => backlog.room(),
      },
      hello,
    );
    const backlog = new Backlog<FromAgent>({ send: (message) => link.send(message), lane: laneOfReport, maxMessages: MAX_WAITING });
    context.onStop(() => link.close());
    let idle = false;
    let heartbeatTimer = context.every(HEARTBEAT_MS, heartbeat);
    context.onStop(args.watchVitals((reading) => void context.self.vitals(reading)));

    /** The fences of finished attempts whose votes are not settled. */
    function unsettled(): Fence[] {
      return [...writer.fences(), ...journal.pending().map((vote) => vote.fence)];
    }

    function unfinished(): number {
      return attempts.size + writer.count() + journal.pending().length;
    }

    /** Lists the attempts that the agent still holds, which the grid compares with its leases. */
    function hello(): AgentHello {
      const held = [...[...attempts.values()].map((a) => a.fence), ...unsettled()];
      const granted = [...attempts].flatMap(([key, { gpus }]) => (gpus ? [[key, gpus.map(({ index }) => index)] as const] : []));
      const heldGpus = granted.length === 0 ? {} : { heldGpus: Object.fromEntries(granted) };
      const stages = args.modelArgs.stages?.stock.inventory();
      const { capabilities } = args;
      return { capabilities, vitals, held, ...heldGpus, epochs: epochs.all(), generations: logs.ids(), ...(stages && { stages }) };
    }

    function send(message: FromAgent): boolean {
      return backlog.send(message) === 'accepted';
    }

    /** Nothing repeats a lost part of a completion or of an attempt's log. Their senders bound these reports. */
    function sendReport(message: FromAgent, taken?: () => void): void {
      backlog.sendUnbounded(message, taken);
    }

    function heartbeat(): void {
      pace(unfinished() === 0);
      void journal.tidy();
      if (!connected) return;
      link.rest(idle);
      if (!idle) outbox.send();
      sendHeartbeat();
    }

    /** Switches to fast heartbeats, which the grid expects as soon as there is work. */
    function heartbeatSoon(): void {
      if (!idle) return;
      link.rest(false);
      pace(false);
    }

    /** Heartbeats are sent every second while there is work, and rarely otherwise. */
    function pace(isIdle: boolean): void {
      if (isIdle === idle) return;
      idle = isIdle;
      heartbeatTimer.cancel();
      heartbeatTimer = context.every(idle ? IDLE_HEARTBEAT_MS : HEARTBEAT_MS, heartbeat);
    }

    function sendHeartbeat(): void {
      const { load, memoryFreeBytes } = args.readLoad();
      const usual = { type: 'beat', load, memoryFreeBytes, running: attempts.size } as const;
      if (send(vitals === reported || isDeepStrictEqual(vitals, reported) ? usual : { ...usual, vitals })) reported = vitals;
    }

    /** Null if the epoch cannot be written to disk, so fencing would not survive a restart. */
    async function admits(partition: number, epoch: number): Promise<boolean | null> {
      return epochs.admit(partition, epoch).catch((error: unknown) => {
        log.error({ error }, 'the highest epochs cannot be written');
        return null;
      });
    }

    function tellFailed({ fence, job, shard }: Pick<HeldAttempt, 'fence' | 'job' | 'shard'>, failure: AttemptFailure): void {
      const { reason, fault, cause = { code: 'other' } } = failure;
      send({ type: 'attemptFailed', fence, job, shard, reason, ...(takes.fault && fault && { fault }), ...(takes.cause && { cause }) });
    }

    async function run(command: RunCommand): Promise<void> {
      const key = fenceText(command.fence);
      takes = { fault: command.reports === true, cause: command.codes === true };
      if (attempts.has(key) || stoppedEarly.delete(key)) return;
      if (drain.on) return release(command, 'the machine is draining and accepts no new work');
      if (vitals.paused !== undefined && command.through !== undefined) return release(command, PAUSED);
      if (isDiskFull(vitals) && command.through !== undefined) return release(command, 'disk full: its machine takes no jobs');
      const admitted = await admits(command.partition, command.fence.epoch);
      if (admitted === null) return tellFailed(command, CANNOT_WRITE);
      if (!admitted) {
        log.warn({ fence: key, partition: command.partition }, 'refused a command with a stale epoch');
        return tellFailed(command, { reason: LOWER_EPOCH, cause: { code: 'stale-epoch' } });
      }
      const ref = context.spawn({
        id: `attempt-${key}`,
        actor: args.attempt,
        restart: 'temporary',
        args: {
          command,
          owner: {
            checkpoint: (message) => void context.self.checkpoint(message),
            finished: (result) => void context.self.finished(result),
            failed: (failure) => void context.self.failed(failure),
            report: sendReport,
          },
          runner: args.runner,
          signer,
          gridUrl: args.gridUrl,
          cacheFolder: args.cacheFolder,
          bundles: args.bundles,
          environments: args.environments,
          workFolder: args.workFolder,
          log,
        },
      });
      const { fence, job, shard, limits, through, checkpoint, gpus } = command;
      const createPreemption = (): Preemption =>
        new Preemption({
          now: () => context.clock.now(),
          after: (ms, then) => context.after(ms, then),
          suspend: () => void ref.suspend(),
          resume: () => void ref.resume(),
          leavesCheckpoint: checkpoint !== undefined,
          checkpointNow: () => void ref.checkpointNow(),
          resultTimeoutMs: resultTimeoutMs(limits),
          release() {
            if (attempts.has(key)) release(command, 'its machine was reclaimed by its user');
          },
        });
      const held = { ref, fence, job, shard, gpus, preemption: through === undefined ? null : createPreemption(), through: through ?? [] };
      attempts.set(key, held);
      preempt(held);
      heartbeatSoon();
      // A crash of the attempt's actor is a failed attempt, never a silent one.
      context.watch(ref, ({ reason }) => {
        held.preemption?.end();
        if (reason === 'crashed' && attempts.has(key))
          context.self.failed({ fence, job, shard, reason: 'the agent could not carry it out' });
      });
    }

    function preempt({ preemption, through }: HeldAttempt): void {
      if (vitals.paused !== undefined) preemption?.leave();
      else preemption?.update(isWantedBack(vitals, through) ? 'wanted' : tooHot ? 'hot' : null);
    }

    /** The folder is removed in the background, because a slow disk could delay the heartbeat too long. */
    function stopAttempt(fence: Fence): void {
      const key = fenceText(fence);
      if (!attempts.delete(key)) return;
      context.pipe(context.stopChild(`attempt-${key}`), (ended) => {
        if (!ended.ok) throw ended.error;
        drain.check();
      });
    }

    /** Releases an attempt. Its shard continues elsewhere, from its last checkpoint if there is one. */
    function release({ fence, job, shard }: Pick<HeldAttempt, 'fence' | 'job' | 'shard'>, reason: string): void {
      send({ type: 'attemptReleased', fence, job, shard, reason });
      stopAttempt(fence);
    }

    /** A stop uses the link's fast lane, so it may arrive before its attempt's command. */
    function stop(fence: Fence): void {
      const key = fenceText(fence);
      if (attempts.has(key)) return stopAttempt(fence);
      // The output is no longer needed.
      if (writer.stop(fence)) return;
      if (outbox.owes(fence)) return settle(fence);
      stoppedEarly.add(key);
      const [oldest] = stoppedEarly;
      if (stoppedEarly.size > STOPS_REMEMBERED && oldest !== undefined) stoppedEarly.delete(oldest);
    }

    /** Removes a vote that was accepted, refused or is no longer needed. Heartbeats continue while its files are deleted. */
    function settle(fence: Fence, isAccepted = false): void {
      const how = outbox.owes(fence) ? 'discard' : isAccepted ? 'acknowledge' : 'settle';
      outbox.forget(fence);
      stopAttempt(fence);
      context.pipe(journal[how](fence), (removed) => {
        if (!removed.ok) throw removed.error;
        drain.check();
      });
    }

    async function handleCommand(message: ToAgent): Promise<void> {
      switch (message.type) {
        case 'run':
          return run(message);
        case 'runs':
          outbox.takesBatches();
          for (const command of commandsOf(message)) await run(command);
          return;
        case 'stop':
          // A stop from a lower epoch may come from a deposed coordinator; the current one would send its own. A stop whose epoch cannot be
          // written to disk is still obeyed, because stopping is always safe.
          if ((await admits(message.partition, message.epoch ?? message.fence.epoch)) !== false) stop(message.fence);
          return;
        case 'voteSettled': {
          const key = fenceText(message.fence);
          if (message.outcome === 'refused') log.warn({ fence: key, reason: message.reason }, 'the grid refused a vote');
          return settle(message.fence, message.outcome === 'accepted');
        }
        case 'votesAccepted':
          for (const fence of message.fences) settle(fence, true);
          return;
        case 'recall':
          return outbox.recall(message.fences);
        case 'upload':
          return outbox.upload(message.fence, message.put ?? null);
        case 'uploadCheckpoint':
          attempts.get(fenceText(message.fence))?.ref.uploadCheckpoint({ sha256: message.sha256, put: message.put ?? null });
          return;
        case 'loadModel':
          if (vitals.paused !== undefined)
            return void send({ type: 'modelState', model: message.model, state: 'failed', memoryBytes: 0, reason: PAUSED });
          return tellModels(message, models, logs);
        case 'loadStage':
          if (vitals.paused !== undefined)
            return void send({ type: 'stageState', stage: message.stage, state: 'failed', memoryBytes: 0, reason: PAUSED });
          return tellModels(message, models, logs);
        case 'frame':
          // An idle link acknowledges each message at once, and the stage's reply will carry the acknowledgement anyway.
          link.rest(false);
          return tellModels(message, models, logs);
        case 'drain':
          // Every session starts with the current drain state, so `on: false` is logged only after a drain.
          if (message.on) log.info({ graceSeconds: message.graceSeconds }, 'the grid is draining this machine: it accepts no new work');
          else if (drain.on) log.info({}, 'this machine accepts work again');
          // An older coordinator sends no grace and would not understand the replies. It only stops sending work, and waits.
          if (message.on && message.graceSeconds !== undefined) drain.begin(message.graceSeconds * 1_000);
          else drain.end();
          return;
        case 'update':
        case 'restart':
          return args.onUpdate?.(message, sendReport);
        default:
          tellModels(message, models, logs);
      }
    }

    return {
      opened({ resumed }) {
        connected = true;
        reported = null;
        args.onState(true);
        // A new session has none of the old one's state, so every unsettled vote is sent again.
        if (!resumed) {
          // This coordinator may be an older one. It recognises the causes by their texts.
          takes.cause = false;
          backlog.clear();
          logs.detach();
          models.abandon();
          outbox.restart();
          for (const { ref } of attempts.values()) ref.offerAgain();
        }
        outbox.send();
        sendHeartbeat();
      },
      message({ message, consumed }) {
        const carryOut = (): Promise<void> => handleCommand(message).finally(consumed);
        // A new lease may be for the shard of a recalled vote, which is sent first. Heartbeats and other commands do not wait.
        const recalling = message.type === 'run' || message.type === 'runs' ? outbox.recalling() : null;
        return recalling === null ? carryOut() : context.pipe(recalling, carryOut);
      },
      suspended() {
        connected = false;
        args.onState(false);
      },
      refused({ reason, final }) {
        connected = false;
        log.warn({ reason, final }, 'the grid refuses this device');
        if (final) args.onRefused(reason);
      },
      checkpoint(message) {
        const held = attempts.get(fenceText(message.fence));
        if (held === undefined) return;
        send(message);
        if (message.event !== 'stored') return;
        if (drain.closing) release(held, 'the machine is drained; it left a checkpoint');
        else if (vitals.paused !== undefined && held.preemption !== null) release(held, `${PAUSED}; it left a checkpoint`);
      },
      finished(result) {
        const { vote, output } = result;
        const key = fenceText(vote.fence);
        // The lease may have been taken back while the last byte was written.
        if (!attempts.delete(key)) return;
        writer.write(result, (written) => {
          // The attempt's actor kept its folder until the output was moved.
          if (output !== undefined) context.pipe(context.stopChild(`attempt-${key}`), rethrow);
          if (written === 'kept') return outbox.added(vote);
          if (written === 'failed') tellFailed(vote, CANNOT_WRITE);
          drain.check();
        });
      },
      failed(failure) {
        if (!attempts.delete(fenceText(failure.fence))) return;
        tellFailed(failure, failure);
        drain.check();
      },
      send(message) {
        send(message);
      },
      vitals(reading) {
        const wasTooHot = tooHot;
        tooHot = isTooHot(reading, wasTooHot);
        const ownerChanged = reading.owner !== vitals.owner;
        const pausedOrResumed = reading.paused?.until !== vitals.paused?.until;
        const diskChanged = isDiskFull(reading) !== isDiskFull(vitals);
        const decides = (tooHot && !wasTooHot) || diskChanged || ownerChanged || pausedOrResumed || reading.power !== vitals.power;
        vitals = reading;
        if (ownerChanged || pausedOrResumed) log.info({}, availabilityOf(reading));
        if (ownerChanged) models.inUse();
        for (const held of attempts.values()) preempt(held);
        // Changes that affect placement are reported at once.
        if (decides && connected) sendHeartbeat();
        if (pausedOrResumed && reading.paused !== undefined) models.unloadAll();
      },
      report() {
        return { connected, running: attempts.size, unsettledVotes: unsettled().length };
      },
    };
  },
});
