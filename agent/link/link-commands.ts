import { workerOwnerOf } from '#agent/attempt/worker-seats.ts';
import type { GenerationLogs } from '#agent/models/generation-logs.ts';
import type { ModelsRef } from '#agent/models/models.protocol.ts';
import { commandsOf, type AttemptSpec, type ToAgent } from '#contract/agent/agent-link.ts';
import { MODEL_BARS, modelBarOf } from '#contract/agent/model-bars.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';

import type { Drain } from './drain.ts';
import type { Heartbeat } from './heartbeat.ts';
import type { LinkArgs } from './link-args.ts';
import { pauseReason, type LinkAttempts } from './link-attempts.ts';
import type { LinkErasures } from './link-erasures.ts';
import type { Execs } from './link-execs.ts';
import { CANNOT_WRITE, type LinkResults } from './link-results.ts';
import { tellModels } from './model-commands.ts';
import type { Uplink } from './uplink.ts';

/** Most remembered stops are of attempts that had already ended; far fewer commands are ever in flight. */
const STOPS_REMEMBERED = 10_000;

export interface LinkParts {
  readonly uplink: Uplink;
  readonly heartbeat: Heartbeat;
  readonly drain: Drain;
  readonly attempts: LinkAttempts;
  readonly results: LinkResults;
  readonly erasures: LinkErasures;
  readonly execs: Execs;
  readonly models: ModelsRef;
  readonly logs: GenerationLogs;
}

/** Checks the epoch of each command of the grid, and passes it to the part of the LinkActor that carries it out. */
export class LinkCommands {
  readonly #args: LinkArgs;
  readonly #parts: LinkParts;
  /** Stops for attempts that are not running here: they have ended, or their command has not arrived yet. */
  readonly #stoppedEarly = new Set<string>();

  constructor(args: LinkArgs, parts: LinkParts) {
    this.#args = args;
    this.#parts = parts;
  }

  async carryOut(message: ToAgent): Promise<void> {
    const { uplink, heartbeat, attempts, results, erasures, models, logs } = this.#parts;
    const { outbox } = results;
    // A pause or the machine's limits may forbid loading a model.
    const modelRestriction = modelBarOf(heartbeat.vitals);
    const reason = heartbeat.vitals.paused ? pauseReason(heartbeat.vitals) : modelRestriction && MODEL_BARS[modelRestriction];
    const refusal = reason && ({ state: 'failed', memoryBytes: 0, reason } as const);
    switch (message.type) {
      case 'run':
        return this.#run(message);
      case 'runs':
        for (const command of commandsOf(message)) await this.#run(command);
        return;
      case 'reclaim':
        return void uplink.send({ type: 'reclaimed', fences: attempts.dropQueued(message.fences) });
      case 'displace':
        return attempts.displace(message);
      case 'endWorkers':
        return attempts.seats.end((command) => workerOwnerOf(command) === message.job);
      case 'call':
        return attempts.leaseOf(message.fence)?.call(message);
      case 'endLease':
        return attempts.leaseOf(message.fence)?.recall();
      case 'endSession':
        return attempts.endSession(message.fence, message.restarts);
      case 'timeLimit':
        return attempts.attemptOf(message.fence)?.policy?.setTimeLimit(message.seconds);
      case 'stop':
        // A stop from a lower epoch may come from a deposed coordinator; the current one would send its own. A stop whose epoch cannot be
        // written to disk is still obeyed, because stopping is always safe.
        if ((await this.#admitEpoch(message.partition, message.epoch)) !== false) this.#stop(message.fence);
        return;
      case 'voteSettled':
        if (message.outcome === 'refused') this.#args.log.warn({ fence: fenceText(message.fence) }, 'the grid refused a vote');
        attempts.stop(message.fence);
        return results.settle(message.fence, message.outcome === 'accepted');
      case 'votesAccepted':
        for (const fence of message.fences) results.settle(fence, true);
        return;
      case 'recall':
        return outbox.recall(message.fences);
      case 'upload':
        if (message.others !== undefined)
          return outbox.uploadBatch([message.fence, ...message.others], message.objects, message.put ?? null);
        return outbox.upload(message.fence, message.objects, message.put ?? null);
      case 'uploadCheckpoint':
        return void attempts
          .refOf(message.fence)
          ?.uploadCheckpoint({ sha256: message.sha256, put: message.put ?? null, missing: message.missing });
      case 'loadModel':
        // The grid counts the memory of idle workers as free. They end long before an engine has started.
        void attempts.seats.endIdle();
        return refusal ? void uplink.send({ type: 'modelState', model: message.model, ...refusal }) : tellModels(message, models, logs);
      case 'loadStage':
        void attempts.seats.endIdle();
        return refusal ? void uplink.send({ type: 'stageState', stage: message.stage, ...refusal }) : tellModels(message, models, logs);
      case 'frame':
        // An idle link acknowledges each message at once, and the stage's reply will carry the acknowledgement anyway.
        uplink.link.rest(false);
        return tellModels(message, models, logs);
      case 'generate':
      case 'compute':
        erasures.recordPrompt(message);
        return tellModels(message, models, logs);
      case 'exec':
        // The request may wait for the command, which must not delay other messages.
        return void this.#exec(message);
      case 'tunnel':
        return this.#parts.execs.tunnelFrame(message.session, message.frame);
      case 'erase':
        return erasures.erase(message.orders);
      case 'peering':
      case 'sources':
      case 'seed':
        return this.#args.peerService?.obey(message, uplink.send);
      case 'drain':
        return this.#drain(message);
      case 'wake':
        if (heartbeat.vitals.wake === undefined) return;
        return this.#args.sendWakePacket?.(message).catch((error: unknown) => this.#args.log.warn({ error }, 'a wake packet was not sent'));
      case 'limits':
        return this.#args.onPoolLimits?.(message.limits);
      case 'update':
      case 'restart':
        return this.#args.onUpdate?.(message, uplink.report);
      default:
        tellModels(message, models, logs);
    }
  }

  /** Replies only in the same session of the link, because a later coordinator has not asked. */
  async #exec({ request, order }: Extract<ToAgent, { type: 'exec' }>): Promise<void> {
    const { uplink, execs } = this.#parts;
    const session = uplink.sessionCount;
    const answer = await execs.answer(order);
    if (session === uplink.sessionCount) uplink.report({ type: 'execReply', request, answer });
  }

  async #run(command: AttemptSpec): Promise<void> {
    const { uplink, attempts } = this.#parts;
    const { fence, partition } = command;
    if (attempts.has(fence)) return;
    if (this.#stoppedEarly.delete(fenceText(fence))) return command.confirmsStop && uplink.confirmStop(fence);
    const refusal = attempts.refusal();
    if (refusal !== null) return attempts.release(command, refusal);
    const admitted = await this.#admitEpoch(partition, fence.epoch);
    if (admitted === null) return uplink.failed(command, CANNOT_WRITE);
    if (!admitted) {
      this.#args.log.warn({ fence: fenceText(fence), partition }, 'refused a command with a stale epoch');
      return uplink.failed(command, {
        reason: 'its machine has seen a higher epoch than that of its lease',
        cause: { code: 'stale-epoch' },
      });
    }
    attempts.add(command);
  }

  /** A stop uses the link's fast lane, so it may arrive before its attempt's command. */
  #stop(fence: Fence): void {
    const { attempts, results } = this.#parts;
    if (attempts.has(fence)) return attempts.stop(fence);
    if (results.stop(fence)) return;
    this.#stoppedEarly.add(fenceText(fence));
    evictOldest(this.#stoppedEarly, STOPS_REMEMBERED);
  }

  #drain({ on, graceSeconds }: Extract<ToAgent, { type: 'drain' }>): void {
    const { drain, attempts } = this.#parts;
    const { log } = this.#args;
    // Every session starts with the current drain state, so `on: false` is logged only after a drain.
    if (on) log.info({ graceSeconds }, 'the grid is draining this machine: it accepts no new work');
    else if (drain.on) log.info({}, 'this machine accepts work again');
    // Without a grace period, the coordinator only stops sending work, and waits.
    if (on && graceSeconds !== undefined) drain.begin(graceSeconds * 1_000);
    else drain.end();
    attempts.conditionChanged();
  }

  /** Null if the epoch cannot be written to disk, so fencing would not survive a restart. */
  #admitEpoch(partition: number, epoch: number): Promise<boolean | null> {
    return this.#args.epochs.admit(partition, epoch).catch((error: unknown) => {
      this.#args.log.error(
        { error },
        'The agent cannot write to its state folder. Free some space, or choose another folder with `--state`.',
      );
      return null;
    });
  }
}
