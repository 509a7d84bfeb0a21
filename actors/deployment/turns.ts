import { MAX_MAILBOX, MIN_PERIOD_MS } from '#contract/deployments/limits.ts';
import type { EntityKind, Outcome, Progress, Request, Turn } from '#contract/deployments/turns.ts';
import { parseJson } from '#contract/json-value.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { currentVersion, UNTRIED } from '#store/deployments.ts';
import { storableText } from '#store/rules/storable-text.ts';

import { askKeyOf, type CallAdmission } from './admission.ts';
import type { DeploymentParts } from './deployment-parts.ts';
import type { CallResult } from './deployment.protocol.ts';
import { type ActiveEntity, addAnswer, type Message, nameOf } from './mailboxes.ts';
import type { RecordedSteps } from './recorded-steps.ts';
import { afterCrash, BACKOFF } from './retries.ts';

const MAX_CRASHING_ENTITIES = 10_000;

type Crash = Extract<Outcome, { type: 'crash' }>;

export const crashOf = (message: string): Crash => ({ type: 'crash', message, stack: '' });

const bytesOf = (messages: readonly { readonly payload: string }[]): number =>
  messages.reduce((sum, { payload }) => sum + payload.length, 0);

/** Whether the value may go to the caller of this message. */
function isReadable(text: string, message: Message | undefined): boolean {
  return text === '' || (message?.isExact === true && text.startsWith('~')) || parseJson(text) !== undefined;
}

/** Whether these turns need a row for their entity. */
export function storesEntity({ turns, state, deleted }: Omit<Progress, 'tag'>): boolean {
  const ended = turns.filter(({ outcome }) => outcome.type !== 'crash');
  return !deleted && ended.some(({ timers }) => state !== undefined || timers.some(({ inMs }) => inMs !== null));
}

/** Why no worker of this version can have made this report about the entity; null if one can. */
export function defectOf(entity: ActiveEntity, { turns, open, deleted }: Progress, kinds: readonly EntityKind[]): string | null {
  if (turns.length + Number(open !== undefined) > entity.inFlight) return 'it has more turns than messages';
  if (deleted && (open !== undefined || (turns.at(-1)?.outcome.type ?? 'crash') === 'crash')) return 'no last turn has deleted the entity';
  if ([...turns, open].some((turn, n) => turn?.parts?.values.every((part) => isReadable(part, entity.queue[n])) === false))
    return 'a part is not JSON';
  const kindOf = (name: string): EntityKind | undefined => kinds.find((kind) => kind.name === name);
  if (open?.requests.some(({ kind, message }) => kindOf(kind)?.asks.includes(message) !== true))
    return 'an open turn sends something other than an ask of the deployment';
  for (const [n, { outcome, tells, timers }] of turns.entries()) {
    const { asJson, row } = entity.queue[n] ?? {};
    if (outcome.type === 'crash' && (n < turns.length - 1 || open !== undefined)) return 'an entity went on after a crash';
    if (outcome.type === 'refusal' && row !== null) return 'it refuses a message without a caller';
    if (outcome.type === 'reply' && asJson === true && !isReadable(outcome.value, entity.queue[n])) return 'a reply is not JSON';
    if (tells.some(({ kind, message }) => kindOf(kind)?.tells.includes(message) !== true))
      return 'it sends a tell that the deployment lacks';
    if (timers.some(({ inMs }) => inMs !== null) && kindOf(entity.kind)?.asks.includes('timerDue') !== true)
      return 'it sets a timer without `timerDue`';
  }
  return null;
}

function answerOf(result: CallResult): Outcome {
  if (result.type !== 'rejected') return result;
  return { type: 'refusal', code: result.code === 'BUSY' ? 'MAILBOX_FULL' : 'ACTOR_CLOSED', message: result.message };
}

/** Applies the turns that workers report to the mailboxes, and to the next commit. */
export class Turns {
  readonly #parts: DeploymentParts;
  readonly #admission: CallAdmission;
  readonly #steps: RecordedSteps;
  /** By entity: its crashed and postponed turns since its last good one, and the end of its backoff. It outlasts an empty mailbox. */
  readonly #crashing = new Map<string, { readonly crashes: number; readonly until: number }>();
  #postponed = { reason: '', until: -Infinity };

  constructor(parts: DeploymentParts, admission: CallAdmission, steps: RecordedSteps) {
    this.#steps = steps;
    this.#parts = parts;
    this.#admission = admission;
  }

  /** When the entity may have its next turn. Monotonic, ms. */
  startsAt({ name, readyAt }: ActiveEntity): number {
    return Math.max(readyAt, this.#crashing.get(name)?.until ?? 0);
  }

  /** Why a turn was postponed a moment ago. */
  get obstacle(): string | null {
    return this.#parts.context.clock.now() < this.#postponed.until ? this.#postponed.reason : null;
  }

  /** Why the tells of these turns do not fit; null if they do. `isOwn`: the mailbox is the sender's, so waiting would not empty it. */
  overflowOf(entity: ActiveEntity, { turns }: Progress): { readonly reason: string; readonly isOwn: boolean } | null {
    const { mailboxes } = this.#parts;
    const tells = turns.flatMap((turn) => turn.tells);
    if (tells.length === 0) return null;
    const handled = entity.queue.slice(0, turns.filter(({ outcome }) => outcome.type !== 'crash').length);
    for (const [name, sent] of Map.groupBy(tells, nameOf)) {
      const isOwn = name === entity.name;
      const added = sent.length - (isOwn ? handled.length : 0);
      if (sent[0] && added > 0 && (mailboxes.find(sent[0])?.queue.length ?? 0) + added > MAX_MAILBOX)
        return { reason: `the mailbox of ${name} is full`, isOwn };
    }
    const fits = mailboxes.hasRoom(1, tells.length - handled.length, bytesOf(tells) - bytesOf(handled));
    return fits ? null : { reason: 'the mailboxes of the deployment are full', isOwn: false };
  }

  withSkipped(...args: Parameters<CallAdmission['withSkipped']>): Promise<Map<ActiveEntity, string>> {
    return this.#admission.withSkipped(...args);
  }

  /** The entity's turns run again after a backoff. That is no crash of their messages. */
  postpone(entity: ActiveEntity, reason: string): void {
    this.#backOff(entity);
    this.#postponed = { reason: `${entity.name} cannot send: ${reason}`, until: this.#parts.context.clock.now() + 2 * BACKOFF.maxMs };
    this.#parts.mailboxes.release(entity);
  }

  /** Call it only for a report without a defect or an overflow. */
  apply(entity: ActiveEntity, progress: Omit<Progress, 'tag'>, device: string | null): void {
    const { args, changes, context, mailboxes, streams } = this.#parts;
    const { turns, state, preview = '', open, deleted } = progress;
    const at = context.clock.wall();
    const crash = turns.map(({ outcome }) => outcome).find((outcome) => outcome.type === 'crash');
    const handled = turns.filter(({ outcome }) => outcome.type !== 'invalid').length;
    const ended = handled - Number(crash !== undefined);
    for (const turn of turns) {
      const [message] = entity.queue;
      if (message === undefined) throw new Error(`${entity.name} has no message for a turn`);
      streams.add(message.turnId, turn.parts);
      if (turn.outcome.type === 'crash') this.#crashed(entity, message, turn.outcome, turn);
      else if (turn.outcome.type === 'invalid') this.#invalid(entity, message, turn.outcome);
      else {
        this.#ended(entity, message, turn);
        if (!deleted) this.#setTimers(entity, message, turn);
      }
    }
    if (turns.length > 0) {
      Object.assign(entity, { inFlight: entity.inFlight - turns.length, isSuspect: false, runsToEnd: false });
      mailboxes.asks.remove(entity.name);
    }
    if (deleted) {
      this.#dropFiredTimers(entity, () => true);
      changes.endEntity(entity, ended);
    } else if (handled > 0) {
      changes.changeEntity({
        kind: entity.kind,
        id: entity.id,
        ...(state === undefined || ended === 0 ? { state: null, preview: null } : { state: Buffer.from(state, 'base64'), preview }),
        creates: storesEntity(progress),
        turns: ended,
        activeAt: at,
        device,
        crashes: Number(crash !== undefined),
        lastCrash: crash === undefined ? null : { at, error: storableText(crash.stack || crash.message) },
      });
    }
    const [message] = entity.queue;
    if (open === undefined || message === undefined) return mailboxes.release(entity);
    streams.add(message.turnId, open.parts);
    message.run ??= { asked: new Set(), held: new Map(), hasNewHeld: false };
    if (open.withdrawn) message.run.hasWithdrawn = true;
    for (const key of open.withdrawn ?? []) message.run.held.delete(key);
    for (const key of open.reused ?? []) message.run.asked.add(askKeyOf(args.id, message, key));
    this.#steps.addHistory(message, open.history);
    for (const step of open.steps ?? []) this.#steps.request(message, step);
    for (const request of open.requests) this.#request(entity, message, request);
  }

  #ended(entity: ActiveEntity, message: Message, { outcome, tells }: Turn): void {
    const { changes, mailboxes } = this.#parts;
    this.#crashing.delete(entity.name);
    mailboxes.take(entity, 0);
    if (message.row !== null) changes.remove(message.row);
    if (message.run !== null || message.isRetry) changes.endTurn(message.turnId);
    message.settle?.(outcome);
    for (const tell of tells) mailboxes.pushStored(changes.add({ ...UNTRIED, ...tell }));
  }

  /** A stored message has no caller to tell, and a retry would fail too, so it is set aside. */
  #invalid(entity: ActiveEntity, { row, settle }: Message, outcome: Extract<Outcome, { type: 'invalid' }>): void {
    this.#parts.mailboxes.take(entity, 0);
    settle?.(outcome);
    if (row !== null) this.#parts.changes.update({ ...row, error: storableText(`${outcome.path}: ${outcome.message}`) });
  }

  #setTimers(entity: ActiveEntity, { row }: Message, { timers }: Turn): void {
    const { changes, context } = this.#parts;
    const now = context.clock.wall();
    if (row !== null && row.timer !== null && row.everyMs !== null) changes.setTimer(entity, row.timer, now + row.everyMs, row.everyMs);
    if (timers.length > 0) this.#dropFiredTimers(entity, (timer) => timers.some(({ name }) => name === timer));
    for (const { name, inMs, repeat } of timers) {
      const everyMs = repeat && inMs !== null ? Math.max(MIN_PERIOD_MS, Math.ceil(inMs)) : null;
      changes.setTimer(entity, name, inMs === null ? null : Math.ceil(now + inMs), everyMs);
    }
  }

  /** A timer that has fired is never behind another message in a shard, so no worker has received the dropped timers. */
  #dropFiredTimers(entity: ActiveEntity, isDropped: (timer: string) => boolean): void {
    const { changes, mailboxes } = this.#parts;
    for (let at = entity.queue.length - 1; at >= 0; at--) {
      const row = entity.queue[at]?.row;
      if (typeof row?.timer !== 'string' || !isDropped(row.timer)) continue;
      changes.remove(row);
      mailboxes.take(entity, at);
    }
  }

  #backOff({ name }: ActiveEntity): void {
    const consecutive = (this.#crashing.get(name)?.crashes ?? 0) + 1;
    this.#crashing.set(name, { crashes: consecutive, until: this.#parts.context.clock.now() + backoffMs(consecutive, BACKOFF) });
    evictOldest(this.#crashing, MAX_CRASHING_ENTITIES);
  }

  #crashed(entity: ActiveEntity, message: Message, crash: Crash, { history, rethrown = [], unusedReads = [], hasUsedId }: Turn): void {
    const { changes, context, mailboxes } = this.#parts;
    const { isForced } = message;
    this.#steps.addHistory(message, history);
    message.answers = [];
    message.isForced = undefined;
    const isResumable = message.asJson && (message.isRetry || Boolean(message.run?.asked.size));
    message.settle?.(isResumable ? { ...crash, isResumable } : crash);
    if (message.row !== null) {
      const recorded = hasUsedId ? 'steps' : (message.recorded ?? null);
      message.row = afterCrash(message.row, crash.message, context.clock.wall(), currentVersion(changes.row)?.retryForSeconds, recorded);
      changes.update(message.row);
    }
    // An automatic retry gets the same replies to reads, because an ask that looks like a read may have changed an entity's memory.
    const isGivenUp = isForced || typeof message.row?.error === 'string';
    for (const key of isGivenUp ? [...rethrown, ...unusedReads] : rethrown) this.#steps.forget(message, key);
    // The message leaves the mailbox if it is not stored, was set aside with an error, or is due again later.
    const leaves = message.row?.error !== null || message.row.dueAt !== null;
    if (leaves) mailboxes.take(entity, 0);
    // A timer that leaves has its own backoff, which does not delay the entity's other messages.
    if (!leaves || typeof message.row?.timer !== 'string') this.#backOff(entity);
  }

  #request(entity: ActiveEntity, message: Message, { kind, id, key, byPayload, isWarm, continues, ...sent }: Request): void {
    const answer = (result: CallResult): void => addAnswer(message, key, answerOf(result));
    if (byPayload) message.recorded ??= 'asks';
    const from = { entity, message, run: byPayload ? message.run : null, isWarm, continues };
    this.#admission.arrive({ ...sent, key, to: { kind, id }, from, request: { hasUnstored: true }, answer });
  }
}
