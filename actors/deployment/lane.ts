import { MAX_TIMERS, MAX_WARM_ENTITIES } from '#contract/deployments/limits.ts';
import type { Batch, Progress, Report, Step } from '#contract/deployments/turns.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import type { VersionRow } from '#store/deployments.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import type { ActiveEntity } from './mailboxes.ts';
import { beyondSizeLimits } from './size-limits.ts';
import { withTooManyTimers } from './timer-limit.ts';
import { trialOf } from './trial.ts';
import { crashOf, defectOf, type Turns } from './turns.ts';
import { type ShardResult, WorkerJob } from './worker-job.ts';

/**
 * A lane is one worker of a deployment, with the entities that it has. A batch has one step for each entity, and a turn is open if it
 * continues after the batch's report. A tag identifies the state of an entity in the worker's memory.
 *
 *   starting ──its worker has loaded the module──▶ free ──a batch──▶ busy ──report──▶ free
 *   busy ──its worker has ended──▶ starting
 *
 * A retired lane begins no turn, and is closed when its open turns have ended.
 */

const MAX_STEPS = 1_000;
const MAX_STEP_MESSAGES = 1_000;
const MESSAGE_OVERHEAD_LENGTH = 70;
/** A batch takes no further message or answer once it has this many characters of them. */
const MAX_BATCH_LENGTH = 1024 * 1024;
/** A worker is suspended after two idle seconds, and the timeouts of its asks with it. */
const POLL_MS = 1_000;
/** An honest worker ends a turn at its limit. The coordinator does so this much later. */
const TURN_GRACE_MS = 2_000;
const TOO_MANY_TIMERS = `an entity has at most ${MAX_TIMERS} timers: cancel some, or use more entities`;

interface OpenTurn {
  tag: string;
  waits: boolean;
  reportedAt: number;
  /** A batch that is sent after this time must end the turn. */
  endsBy: number;
}

export class WorkerLane {
  readonly job: WorkerJob;
  version: VersionRow;
  phase: 'starting' | 'free' | 'busy' = 'starting';
  /** When the phase began. Monotonic, ms. */
  since: number;
  isRetired = false;
  /** The worker's last report came from a different process than the report before it. */
  wasReplaced = false;
  device: string | null = null;
  /** The tags of the idle entities in the worker's memory, by their names. */
  readonly warm = new Map<string, string>();
  readonly open = new Map<ActiveEntity, OpenTurn>();
  readonly #parts: DeploymentParts;
  readonly #turns: Turns;
  /** The entities of the batch. Null for one that was deleted since. */
  #sent: readonly (ActiveEntity | null)[] = [];
  #worker: string | null = null;
  /** The entities that a batch may begin. It shrinks to what the worker had time for, so that other lanes get the rest. */
  #maxNewEntities = MAX_STEPS;

  constructor(parts: DeploymentParts, turns: Turns, version: VersionRow) {
    this.#parts = parts;
    this.#turns = turns;
    this.version = version;
    this.job = new WorkerJob(parts, version);
    this.since = parts.context.clock.now();
  }

  /** Loads the module. @throws if the states for its trial cannot be read */
  async start(hasTrial = false): Promise<ShardResult> {
    this.#enter('starting');
    return this.job.run({ ...this.#batchOf([], false), ...(hasTrial && { trial: await trialOf(this.#parts) }) });
  }

  started({ worker }: Report, device: string | null): void {
    this.#worker = worker;
    this.device = device;
    this.#enter('free');
  }

  /** The next batch: its open turns that need a report, and the first of `candidates`. Null if there is nothing to send. */
  async compose(candidates: Iterable<ActiveEntity>, onTaken: (entity: ActiveEntity) => void): Promise<Batch | null> {
    const { args, changes, context, mailboxes } = this.#parts;
    const now = context.clock.now();
    const running = [...this.open.values()].filter(({ waits }) => !waits).length;
    const budget = { length: MAX_BATCH_LENGTH };
    const chosen = this.#choose(candidates, running);
    const isAlone = chosen[0]?.isSuspect === true;
    const due = [...(isAlone ? [] : this.open)].filter(
      ([
        {
          queue: [message],
        },
        { waits, reportedAt },
      ]) => {
        const hasNews = message !== undefined && (message.answers.length > message.sentAnswers || message.run?.hasNewHeld === true);
        return !waits || now - reportedAt >= POLL_MS || hasNews;
      },
    );
    const steps = due.map(([entity, { tag }]): Step => ({
      kind: entity.kind,
      id: entity.id,
      tag,
      messages: [],
      ...answersOf(entity, budget),
      ...heldOf(entity, budget),
    }));
    const sent = due.map(([entity]) => entity);
    const cold = chosen.filter(({ name }) => !this.warm.has(name));
    const states = cold.length === 0 ? [] : await args.services.store.entityStates(changes.owner, cold);
    const stateOf = new Map(states.map((state, n) => [cold[n], state && Buffer.from(state).toString('base64')]));
    for (const entity of chosen) {
      const tag = this.warm.get(entity.name);
      const state = stateOf.get(entity);
      const from = tag === undefined ? state !== undefined && { state } : { tag };
      if (from === false || budget.length <= 0) continue;
      const messages = messagesOf(entity, budget);
      if (entity.queue[0]) entity.queue[0].sentAnswers = 0;
      steps.push({ kind: entity.kind, id: entity.id, ...from, messages, ...answersOf(entity, budget) });
      sent.push(entity);
      entity.inFlight = messages.length;
      mailboxes.ready.delete(entity);
      onTaken(entity);
    }
    if (steps.length === 0) return null;
    this.#sent = sent;
    this.#enter('busy');
    return this.#batchOf(
      steps,
      sent.slice(due.length).some(({ isSuspect, runsToEnd }) => isSuspect || runsToEnd),
    );
  }

  /** The entities that begin a turn. One that may have crashed a worker (`isSuspect`) runs alone. */
  #choose(candidates: Iterable<ActiveEntity>, running: number): ActiveEntity[] {
    const chosen: ActiveEntity[] = [];
    for (const entity of candidates) {
      if (entity.isSuspect) return chosen.length === 0 && running === 0 ? [entity] : chosen;
      if (chosen.length >= Math.min(this.#maxNewEntities, MAX_STEPS - running)) break;
      chosen.push(entity);
    }
    return chosen;
  }

  /** Why the report does not answer the batch; null if it does. */
  defectOf({ steps }: Report): string | null {
    if (steps.length !== this.#sent.length) return 'it has another number of entities than its batch';
    for (const [n, entity] of this.#sent.entries()) {
      const step = steps[n];
      const defect = typeof step === 'object' && entity !== null ? defectOf(entity, step, this.version.kinds) : null;
      if (defect !== null) return defect;
    }
    return null;
  }

  /** Applies a report without a defect. */
  async reported({ worker, steps }: Report, device: string | null): Promise<void> {
    const { mailboxes } = this.#parts;
    const reported = this.#sent.flatMap((entity, n) => {
      const progress = steps[n];
      return entity !== null && typeof progress === 'object' ? { entity, progress, turns: progress.turns } : [];
    });
    const overTimerLimit = await withTooManyTimers(this.#parts, reported);
    const tooLarge = await beyondSizeLimits(this.#parts, reported);
    const diverged = await this.#turns.withSkipped(reported);
    this.wasReplaced = worker !== this.#worker;
    if (this.wasReplaced) this.warm.clear();
    this.#worker = worker;
    this.device = device;
    for (const [n, entity] of this.#sent.entries()) {
      const step = steps[n];
      if (entity === null) continue;
      if (typeof step === 'object') {
        this.#progressed(entity, step, overTimerLimit.has(entity) ? TOO_MANY_TIMERS : (tooLarge.get(entity) ?? diverged.get(entity)));
        continue;
      }
      const { readyAt } = entity;
      this.warm.delete(entity.name);
      if (this.open.delete(entity)) entity.runsToEnd = true;
      mailboxes.release(entity);
      entity.readyAt = readyAt;
    }
    const skipped = steps.filter((step) => step === 'skipped').length;
    this.#maxNewEntities = skipped > 0 ? Math.max(1, steps.length - skipped) : Math.min(MAX_STEPS, this.#maxNewEntities * 2);
    this.#sent = [];
    this.#enter('free');
  }

  #progressed(entity: ActiveEntity, progress: Progress, exceeded: string | undefined): void {
    const { tag, open, turns } = progress;
    const now = this.#parts.context.clock.now();
    const { timeoutSeconds } = this.version.spec.limits;
    const { endsBy = now + timeoutSeconds * 1_000 + TURN_GRACE_MS } = this.open.get(entity) ?? {};
    this.warm.delete(entity.name);
    this.open.delete(entity);
    if (open !== undefined && this.since > endsBy)
      return this.#attributeCrash([entity], `the turn exceeded its time limit of ${timeoutSeconds} s`);
    if (exceeded !== undefined) return this.#attributeCrash([entity], exceeded);
    const overflow = this.#turns.overflowOf(entity, progress);
    if (overflow !== null)
      return overflow.isOwn ? this.#attributeCrash([entity], overflow.reason) : this.#turns.postpone(entity, overflow.reason);
    this.#turns.apply(entity, progress, this.device);
    if (open !== undefined) return void this.open.set(entity, { tag, waits: open.waits, reportedAt: now, endsBy });
    if (turns.at(-1)?.outcome.type === 'crash') return;
    this.warm.set(entity.name, tag);
    evictOldest(this.warm, MAX_WARM_ENTITIES);
  }

  /** Ignores all further reports of the worker about the entity's current turns. */
  abandon(entity: ActiveEntity): void {
    this.open.delete(entity);
    this.#sent = this.#sent.map((one) => (one === entity ? null : one));
  }

  /** The lane's worker is gone, so its turns run again. `reason` is set if a turn of the batch ended the worker. */
  lost(reason: string | null): void {
    for (const entity of this.open.keys()) if (!this.#sent.includes(entity)) this.#parts.mailboxes.release(entity);
    if (reason !== null) this.#attributeCrash(this.#sent, reason);
    else for (const entity of this.#sent) if (entity !== null) this.#parts.mailboxes.release(entity);
    this.#sent = [];
    this.open.clear();
    this.warm.clear();
  }

  /** A crash counts against a message only if no other one can have caused it. */
  #attributeCrash(entities: readonly (ActiveEntity | null)[], reason: string): void {
    const [first] = entities;
    if (entities.length === 1 && first?.inFlight === 1) {
      return this.#turns.apply(first, { turns: [{ outcome: crashOf(reason), tells: [], timers: [] }] }, this.device);
    }
    for (const entity of entities) {
      if (entity === null) continue;
      entity.isSuspect = true;
      this.#parts.mailboxes.release(entity);
    }
  }

  #batchOf(steps: readonly Step[], runsToEnd: boolean): Batch {
    return { steps, now: this.#parts.context.clock.wall(), turnMs: this.version.spec.limits.timeoutSeconds * 1_000, runsToEnd };
  }

  #enter(phase: WorkerLane['phase']): void {
    this.phase = phase;
    this.since = this.#parts.context.clock.now();
  }
}

/** A fired timer is not sent behind another message, whose turn may cancel it. */
function messagesOf({ queue, isSuspect, runsToEnd }: ActiveEntity, budget: { length: number }): Step['messages'] {
  const messages = [];
  for (const { name, payload, turnId, asJson, isExact, isRetry, isForced, row } of queue.slice(
    0,
    isSuspect || runsToEnd ? 1 : MAX_STEP_MESSAGES,
  )) {
    if (messages.length > 0 && (budget.length <= 0 || typeof row?.timer === 'string')) break;
    messages.push({ name, payload, turnId, asJson, isExact, isForced, ...(isRetry && { isRetry }) });
    budget.length -= payload.length + name.length + turnId.length + MESSAGE_OVERHEAD_LENGTH;
  }
  return messages;
}

function heldOf({ queue: [message] }: ActiveEntity, budget: { length: number }): Pick<Step, 'held'> {
  if (!message?.run || budget.length <= 0) return {};
  const held = [...message.run.held];
  message.run.hasNewHeld = false;
  budget.length -= JSON.stringify(held).length;
  return held.length === 0 ? {} : { held };
}

function answersOf({ queue: [message] }: ActiveEntity, budget: { length: number }): Pick<Step, 'answers' | 'history'> {
  if (message === undefined) return { answers: [] };
  const answers = [];
  for (const answer of message.answers.slice(message.sentAnswers)) {
    if (budget.length <= 0) break;
    answers.push(answer);
    budget.length -= JSON.stringify(answer).length;
  }
  const history = message.sentAnswers === 0 && answers.length > 0 ? (message.history ?? '') : '';
  budget.length -= history.length;
  message.sentAnswers += answers.length;
  return { answers, ...(history !== '' && { history }) };
}
