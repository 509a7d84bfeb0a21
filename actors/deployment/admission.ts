import type { EntityKind, Outcome } from '#contract/deployments/turns.ts';
import type { ErrorCode } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { currentVersion, type EntityName, UNTRIED } from '#store/deployments.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import type { CallResult, ClientCall } from './deployment.protocol.ts';
import { type ActiveEntity, type Message, nameOf } from './mailboxes.ts';

/** A call of a client, or an ask that an entity sends during its turn. */
export interface IncomingCall extends ClientCall {
  readonly to: EntityName;
  readonly from: { readonly entity: ActiveEntity; readonly message: Message } | null;
  /** Shared by the calls of one request. A restart loses a call that is not stored, so a later one must not be stored either. */
  readonly request: { hasUnstored: boolean; readonly keyId?: string | undefined };
  readonly answer: (result: CallResult) => void;
}

/** An admitted call whose outcome is not committed yet. */
interface Pending {
  readonly digest: string;
  readonly isStored: boolean;
  readonly answers: IncomingCall['answer'][];
}

const EMPTY_REPLY: Outcome = { type: 'reply', value: '' };

const hashOf = (...parts: readonly string[]): string =>
  Buffer.from(sha256(Buffer.from(JSON.stringify(parts)))).toString('base64url', 0, 18);
const rejected = (code: ErrorCode, message: string): CallResult => ({ type: 'rejected', code, message });

/** The `turnId` of a client's call with this idempotency key. */
export const turnIdOf = (deployment: string, to: EntityName, key: string): string => hashOf(deployment, nameOf(to), '', key);

/** A kind is named by its protocol, or by an export. */
export function kindOf(kinds: readonly EntityKind[], name: string): EntityKind | undefined {
  return kinds.find((kind) => kind.name === name) ?? kinds.find(({ exports }) => exports.includes(name));
}

/** Puts calls into mailboxes, unless a call with their key is there already or has an outcome. */
export class CallAdmission {
  readonly #parts: DeploymentParts;
  readonly #pending = new Map<string, Pending>();
  #arrivals: IncomingCall[] = [];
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
      return { arrival, key: key === null ? null : hashOf(args.id, nameOf(to), from?.message.turnId ?? '', key) };
    });
    this.#arrivals = [];
    const unknown = arrivals.flatMap(({ key }) => (key === null || this.#pending.has(key) ? [] : key));
    const apiKeys = [...new Set(arrivals.flatMap(({ arrival }) => arrival.request.keyId ?? []))];
    const found = unknown.length + apiKeys.length === 0 ? null : await args.services.store.findCalls(changes.owner, unknown, apiKeys);
    const stored = new Map(found?.calls.map((row) => [row.key, row]));
    const revoked = new Set<string | undefined>(found?.revoked);
    /** The entities for which a call has found no room. No later call may overtake that one. */
    const full = new Set<string>();
    for (const { arrival, key } of arrivals) {
      // A turn that runs again may compute another payload for the same ask.
      const digest = key === null || arrival.from !== null ? '' : hashOf(arrival.message, arrival.payload);
      const known = key === null ? undefined : (this.#pending.get(key) ?? stored.get(key));
      if (revoked.has(arrival.request.keyId)) arrival.answer(rejected('UNAUTHENTICATED', 'the key is unknown or revoked'));
      else if (known === undefined) this.#enqueue(arrival, key, digest, full);
      else if (known.digest !== digest)
        arrival.answer(rejected('CONFLICT', 'this idempotency key was used for another message or payload'));
      else if ('outcome' in known) arrival.answer(known.outcome);
      else {
        arrival.request.hasUnstored ||= !known.isStored;
        known.answers.push(...this.#registerWaiter(arrival));
      }
    }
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

  #enqueue(arrival: IncomingCall, key: string | null, digest: string, full: Set<string>): void {
    const { changes, mailboxes, context } = this.#parts;
    const { to, from, message, payload, request, answer } = arrival;
    const kind = this.#kindOf(arrival);
    const isAsk = kind?.asks.includes(message) === true;
    if (kind === undefined || !(isAsk || kind.tells.includes(message))) {
      const names = [...(kind?.asks ?? []), ...(kind?.tells ?? [])].join(', ').slice(0, 1_000);
      return answer(rejected('NOT_FOUND', `${to.kind} has no message ${message}; it has: ${names || 'none'}`));
    }
    const hasMailboxRoom = (mailboxes.find(to)?.queue.length ?? 0) < kind.mailbox;
    // Clients may fill only half of the deployment's limits, which leaves room for the messages that entities send.
    if (!hasMailboxRoom || full.has(nameOf(to)) || !mailboxes.hasRoom(from === null ? 0.5 : 1, 1, payload.length)) {
      full.add(nameOf(to));
      return answer(rejected('BUSY', hasMailboxRoom ? 'the mailboxes of the deployment are full' : `the mailbox of ${nameOf(to)} is full`));
    }
    const answers = this.#registerWaiter(arrival);
    if (answers.length === 0) return;
    request.hasUnstored ||= isAsk;
    if (key !== null) this.#pending.set(key, { digest, isStored: !request.hasUnstored, answers });
    const settle = (outcome: Outcome): void => {
      // A turn that is tried again may also try its crashed asks again.
      if (key !== null && (from === null || outcome.type !== 'crash'))
        changes.recordCall({ key, digest, outcome, at: context.clock.wall() });
      changes.afterCommit(() => {
        if (key !== null) this.#pending.delete(key);
        for (const one of answers) one(outcome);
      });
    };
    if (request.hasUnstored) {
      const turnId = key ?? `${changes.owner.stamp} ${(this.#callsWithoutKey += 1)}`;
      return mailboxes.push(to, { name: message, payload, asJson: from === null, turnId, row: null, settle });
    }
    mailboxes.pushStored(changes.add({ ...UNTRIED, kind: to.kind, id: to.id, message, payload }));
    settle(EMPTY_REPLY);
  }
}
