import { failedKey } from '#contract/deployments/limits.ts';
import type { EntityKind, Outcome, Turn } from '#contract/deployments/turns.ts';
import type { ErrorCode } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { type CallRow, currentVersion, type EntityName, type RecordedAsk, rootTurnOf, UNTRIED } from '#store/deployments.ts';

import { defectOfPayload, withSortedKeys } from './call-formats.ts';
import type { DeploymentParts } from './deployment-parts.ts';
import type { CallResult, ClientCall } from './deployment.protocol.ts';
import { changedAsk, historyIn, READ_MARK, skippedReason, summaryOfAsk, type TurnRun, unrepeatedAsk } from './earlier-asks.ts';
import { type ActiveEntity, type Message, nameOf } from './mailboxes.ts';

/** A call of a client, or an ask that an entity sends during its turn. */
export interface IncomingCall extends ClientCall {
  readonly to: EntityName;
  /** `run` is set if the ask's key follows from its payload. */
  readonly from: {
    readonly entity: ActiveEntity;
    readonly message: Message;
    readonly run: TurnRun | null;
    readonly isWarm: true | undefined;
    readonly continues: string | undefined;
  } | null;
  /** An earlier round has held it back. */
  readonly isHeld?: true;
  /** Shared by the calls of one request. A restart loses a call that is not stored, so a later one must not be stored either. */
  readonly request: { hasUnstored: boolean; readonly keyId?: string | undefined };
  readonly answer: (result: CallResult) => void;
}

/** An admitted call whose outcome is not committed yet. */
interface Pending {
  readonly digest: string;
  readonly isStored: boolean;
  readonly ask: RecordedAsk | null;
  readonly answers: IncomingCall['answer'][];
}

interface Identity {
  readonly key: string | null;
  readonly digest: string;
  /** The store has the ask's `failureKeyOf`. */
  readonly hasFailed: boolean;
  /** The store has a resumable crash of this client's call. */
  readonly resumes?: true;
}

const EMPTY_REPLY: Outcome = { type: 'reply', value: '' };

export const hashOf = (...parts: readonly string[]): string =>
  Buffer.from(sha256(Buffer.from(JSON.stringify(parts)))).toString('base64url', 0, 18);
const rejected = (code: ErrorCode, message: string): CallResult => ({ type: 'rejected', code, message });

/** The `turnId` of a client's call with this idempotency key. */
export const turnIdOf = (deployment: string, to: EntityName, key: string): string => hashOf(deployment, nameOf(to), '', key);

/** The stored key of a step, or of an ask whose key follows from its payload. */
export const askKeyOf = (deployment: string, { turnId }: Message, key: string): string => hashOf(deployment, turnId, 'ask', key);

/** The key of a row which notes that an ask has failed without a stored outcome. A retry may send that ask again at once. */
const failureKeyOf = (key: string): string => `${key}!`;

/** What a client's call with a known key must match, or what the asks share that a retry could confuse. */
function digestOf({ from, to, message, payload, payloadDigest, key }: IncomingCall): string {
  if (from === null) return key === null ? '' : hashOf(message, payloadDigest ?? withSortedKeys(payload));
  return from.run === null ? '' : hashOf(to.kind, message);
}

/** The digest of a call that 0.5.0 has stored. */
const storedDigestOf = ({ message, payload }: IncomingCall): string => hashOf(message, payload);

function rowOf(call: IncomingCall, key: string, digest: string, outcome: Outcome, at: number): CallRow {
  const { from } = call;
  const turn = from?.message.turnId ?? null;
  const isRead = from?.run && 'isRead' in outcome;
  // The retry may lack the worker's caches, so such reads are not compared.
  const summary = from?.run && !(isRead && from.isWarm) ? summaryOfAsk(call, outcome) : null;
  return { key, digest: isRead ? `${digest}${READ_MARK}` : digest, outcome, at, turn, summary };
}

/** A kind is named by its protocol, or by an export. */
export function kindOf(kinds: readonly EntityKind[], name: string): EntityKind | undefined {
  return kinds.find((kind) => kind.name === name) ?? kinds.find(({ exports }) => exports.includes(name));
}

/** Puts calls into mailboxes, unless a call with their key is there already or has an outcome. */
export class CallAdmission {
  readonly #parts: DeploymentParts;
  readonly #pending = new Map<string, Pending>();
  readonly #arrivals: IncomingCall[] = [];
  #callsWithoutKey = 0;

  constructor(parts: DeploymentParts) {
    this.#parts = parts;
  }

  arrive(arrival: IncomingCall): void {
    this.#arrivals.push(arrival);
  }

  /** Admits what has arrived, in its order. */
  async admit(): Promise<void> {
    const { args, changes } = this.#parts;
    const arrivals = this.#arrivals.map((arrival) => {
      const { to, from, key } = arrival;
      if (key === null) return { arrival, key };
      if (!from?.run) return { arrival, key: hashOf(args.id, nameOf(to), from?.message.turnId ?? '', key) };
      const askKey = askKeyOf(args.id, from.message, key);
      from.run.asked.add(askKey);
      return { arrival, key: askKey, failed: askKeyOf(args.id, from.message, failedKey(key)) };
    });
    await this.loadEarlier(this.#arrivals.splice(0).flatMap(({ from }) => from?.message ?? []));
    const unknown = arrivals.flatMap(({ key, failed }) => {
      if (key === null || this.#pending.has(key)) return failed ?? [];
      return failed === undefined ? key : [key, failureKeyOf(key), failed];
    });
    const apiKeys = [...new Set(arrivals.flatMap(({ arrival }) => arrival.request.keyId ?? []))];
    const found = unknown.length + apiKeys.length === 0 ? null : await args.services.store.findCalls(changes.owner, unknown, apiKeys);
    const stored = new Map(found?.calls.map((row) => [row.key, row]));
    const revoked = new Set<string | undefined>(found?.revoked);
    /** The entities for which a call has found no room. No later call may overtake that one. */
    const full = new Set<string>();
    /** The entities for which each run has an ask that waits. */
    const held = new Map<TurnRun, Set<string>>();
    for (const { arrival, key, failed = '' } of arrivals) {
      // The worker has withdrawn the ask.
      if (arrival.isHeld && arrival.from?.run?.held.delete(arrival.key ?? '') !== true) continue;
      const digest = digestOf(arrival);
      const known = key === null ? undefined : (stored.get(failed) ?? this.#pending.get(key) ?? stored.get(key));
      if (revoked.has(arrival.request.keyId)) arrival.answer(rejected('UNAUTHENTICATED', 'the key is unknown or revoked'));
      else if (known === undefined) {
        const hasFailed = key !== null && stored.has(failureKeyOf(key));
        if (!this.#holdsBack(arrival, hasFailed ? null : digest, held)) this.#enqueue(arrival, { key, digest, hasFailed }, full);
      } else if (arrival.from === null && known.digest !== digest && known.digest !== storedDigestOf(arrival))
        arrival.answer(rejected('CONFLICT', 'this idempotency key was used for another message or payload'));
      else if ('outcome' in known && 'isResumable' in known.outcome)
        this.#enqueue(arrival, { key, digest, hasFailed: false, resumes: true }, full);
      else if ('outcome' in known) arrival.answer(known.outcome);
      else {
        arrival.request.hasUnstored ||= !known.isStored;
        known.answers.push(...this.#registerWaiter(arrival));
      }
    }
  }

  /** Reads what the earlier runs of these messages' turns have recorded, once for each run. */
  async loadEarlier(messages: readonly Message[]): Promise<void> {
    const unread = [...new Set(messages)].filter(({ run }) => run !== null && !run.earlier);
    const earlier = await this.#earlierAsks(unread);
    for (const message of unread) {
      const records = earlier.get(message.turnId) ?? [];
      if (message.run) message.run.earlier = records;
      message.history ??= historyIn(records);
    }
  }

  /** The entities with an ended turn that has left out an ask or a step of an earlier run, and the reasons. */
  async withSkipped(
    reported: readonly { readonly entity: ActiveEntity; readonly turns: readonly Turn[] }[],
  ): Promise<Map<ActiveEntity, string>> {
    const ended = reported.flatMap(({ entity, turns }) =>
      turns.flatMap(({ outcome, reused = [], withdrawn }, n) => {
        const message = entity.queue[n];
        const commits = outcome.type === 'reply' || outcome.type === 'refusal';
        return commits && !withdrawn && message && !message.isForced && (message.run ? !message.run.hasWithdrawn : message.isRetry)
          ? { entity, message, reused }
          : [];
      }),
    );
    const earlier = await this.#earlierAsks(ended.flatMap(({ message }) => (message.run?.earlier ? [] : message)));
    const reasons = ended.flatMap(({ entity, message, reused }) => {
      const repeated = new Set([...(message.run?.asked ?? []), ...reused.map((key) => askKeyOf(this.#parts.args.id, message, key))]);
      const skipped = (message.run?.earlier ?? earlier.get(message.turnId))?.find(
        ({ key, digest }) => !repeated.has(key) && !digest.endsWith(READ_MARK),
      );
      return skipped === undefined ? [] : [[entity, skippedReason(skipped)] as const];
    });
    return new Map(reasons);
  }

  /** The stored and the admitted asks and the stored steps of these turns, by their ids. */
  async #earlierAsks(messages: readonly Pick<Message, 'turnId'>[]): Promise<Map<string, RecordedAsk[]>> {
    const { args, changes } = this.#parts;
    if (messages.length === 0) return new Map();
    const stored = await args.services.store.recordedAsks(changes.owner, [...new Set(messages.map(({ turnId }) => turnId))]);
    return Map.groupBy([...stored, ...this.#pending.values().flatMap(({ ask }) => (ask ? [ask] : []))], ({ turn }) => turn);
  }

  /**
   * Whether an ask is not admitted: it waits for the next round, or its run has ended while it waited.
   *
   * @param digest null if an earlier run has sent the same ask
   */
  #holdsBack(arrival: IncomingCall, digest: string | null, held: Map<TurnRun, Set<string>>): boolean {
    const { from, to } = arrival;
    if (!from?.run) return false;
    if (from.entity.queue[0]?.run !== from.run) return true;
    const unrepeated = digest === null || from.message.isForced ? undefined : unrepeatedAsk(from.run, digest);
    // An ask must not overtake one that waits.
    if (unrepeated === undefined && held.get(from.run)?.has(nameOf(to)) !== true) return false;
    held.set(from.run, (held.get(from.run) ?? new Set<string>()).add(nameOf(to)));
    from.run.held.set(arrival.key ?? '', unrepeated === undefined ? null : changedAsk(arrival, unrepeated));
    from.run.hasNewHeld ||= !arrival.isHeld;
    this.#arrivals.push({ ...arrival, isHeld: true });
    return true;
  }

  #kindOf({ to }: IncomingCall): EntityKind | undefined {
    return currentVersion(this.#parts.changes.row)?.kinds.find(({ name }) => name === to.kind);
  }

  /** The function that takes the outcome. There is none for an ask that would close a cycle, which is refused. */
  #registerWaiter(arrival: IncomingCall): IncomingCall['answer'][] {
    const { from, to, message, answer } = arrival;
    const { asks } = this.#parts.mailboxes;
    if (from === null || from.entity.inFlight === 0 || this.#kindOf(arrival)?.asks.includes(message) !== true) return [answer];
    const cycle = asks.add(from.entity.name, nameOf(to));
    if (cycle !== null) answer({ type: 'refusal', code: 'ASK_CYCLE', message: cycle.slice(0, 2_000) });
    const answered: IncomingCall['answer'] = (result) => {
      if (from.entity.queue[0] === from.message) asks.remove(from.entity.name, nameOf(to));
      answer(result);
    };
    return cycle === null ? [answered] : [];
  }

  #enqueue(arrival: IncomingCall, { key, digest, hasFailed, resumes }: Identity, full: Set<string>): void {
    const { changes, mailboxes, context } = this.#parts;
    const { to, from, message, payload, isExact, request, answer } = arrival;
    const kind = this.#kindOf(arrival);
    const isAsk = kind?.asks.includes(message) === true;
    if (kind === undefined || !(isAsk || kind.tells.includes(message))) {
      const names = [...(kind?.asks ?? []), ...(kind?.tells ?? [])].join(', ').slice(0, 1_000);
      return answer(rejected('NOT_FOUND', `${to.kind} has no message ${message}; it has: ${names || 'none'}`));
    }
    const defect = from === null ? defectOfPayload(payload) : null;
    if (defect !== null) return answer(defect);
    const turn = from?.message.turnId ?? null;
    const noteFailure = (): void => {
      if (key !== null && from?.run && !hasFailed)
        changes.recordCall({ key: failureKeyOf(key), digest, outcome: EMPTY_REPLY, at: context.clock.wall(), turn, summary: null });
    };
    const hasMailboxRoom = (mailboxes.find(to)?.queue.length ?? 0) < kind.mailbox;
    // Clients may fill only half of the deployment's limits, which leaves room for the messages that entities send.
    if (!hasMailboxRoom || full.has(nameOf(to)) || !mailboxes.hasRoom(from === null ? 0.5 : 1, 1, payload.length)) {
      full.add(nameOf(to));
      noteFailure();
      return answer(rejected('BUSY', hasMailboxRoom ? 'the mailboxes of the deployment are full' : `the mailbox of ${nameOf(to)} is full`));
    }
    const answers = this.#registerWaiter(arrival);
    if (answers.length === 0) return noteFailure();
    request.hasUnstored ||= isAsk;
    const ask = from?.run && key !== null ? { key, digest, turn: from.message.turnId, summary: summaryOfAsk(arrival) } : null;
    if (key !== null) this.#pending.set(key, { digest, isStored: !request.hasUnstored, ask, answers });
    if (key !== null && resumes) changes.forgetCall(key);
    const settle = (outcome: Outcome): void => {
      // A turn that is tried again may also try its failed asks again. A bad payload does not use up its key.
      const isRecorded = outcome.type !== 'invalid' && (from === null || (outcome.type !== 'crash' && !('isTransient' in outcome)));
      if (key !== null && isRecorded) changes.recordCall(rowOf(arrival, key, digest, outcome, context.clock.wall()));
      else noteFailure();
      changes.afterCommit(() => {
        if (key !== null) this.#pending.delete(key);
        for (const one of answers) one(outcome);
      });
    };
    if (request.hasUnstored) {
      const own = key ?? `${changes.owner.stamp} ${(this.#callsWithoutKey += 1)}`;
      const continued = from?.continues && askKeyOf(this.#parts.args.id, from.message, from.continues);
      const turnId = from?.run ? `${rootTurnOf(from.message.turnId)}/${continued ?? own}` : own;
      return mailboxes.push(to, {
        name: message,
        payload,
        asJson: from === null,
        isExact,
        turnId,
        row: null,
        settle,
        isRetry: resumes ?? (continued !== undefined || from?.message.isRetry === true),
        isForced: from?.message.isForced ?? arrival.isForced,
      });
    }
    mailboxes.pushStored(changes.add({ ...UNTRIED, kind: to.kind, id: to.id, message, payload }));
    settle(EMPTY_REPLY);
  }
}
