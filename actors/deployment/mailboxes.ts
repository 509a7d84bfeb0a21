import type { Delivery, Outcome } from '#contract/deployments/turns.ts';
import { MIB } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { AskGraph } from '#runtime/cluster/ask-graph.ts';
import { type EntityName, type MessageRow, rootTurnOf, turnOf } from '#store/deployments.ts';

import type { TurnRun } from './earlier-asks.ts';

/**
 * The entities that have messages, and those messages. An idle entity is not here, and no entity's state is.
 *
 *   idle ──a message──▶ ready ──a worker takes it──▶ sent ──report──▶ idle, or ready for its next messages
 *   sent ──report: its turn goes on──▶ open ──its worker is asked again──▶ sent
 *   sent, open ──its worker is lost──▶ ready
 */

/** The limits of all mailboxes of a deployment together. */
export const MAX_QUEUED = 100_000;
export const MAX_QUEUED_BYTES = 128 * MIB;
const ANSWER_OVERHEAD_LENGTH = 1_000;
/** Answers that a worker has received stay in memory up to this size, in case the turn runs again. The rest are read from the store. */
const KEPT_ANSWER_LENGTH = 1024 * 1024;

export interface Message extends Delivery {
  /** A tell or a timer is stored until its turn is committed. */
  row: MessageRow | null;
  /** An ask is not stored, because its caller repeats it. Nor is a tell behind it in the same request. */
  readonly settle: ((outcome: Outcome) => void) | null;
  /** The answers to the asks of its turn, and how many of them the worker has. */
  answers: (readonly [key: string, outcome: Outcome])[];
  sentAnswers: number;
  run: TurnRun | null;
  isRetry: boolean;
  /** What a run of its turn has recorded. */
  recorded?: 'asks' | 'steps';
  isForced?: true | undefined;
  /** The order of its turn's waits, which only workers read. It is loaded at the first request. */
  history?: string;
}

/** Queues an answer for the worker that has the message's turn. */
export function addAnswer(message: Message, key: string, outcome: Outcome): void {
  const lengthOf = (one: Outcome): number => (one.type === 'reply' ? one.value : ('thrown' in one && one.thrown) || '').length;
  if (message.answers.reduce((sum, [, one]) => sum + lengthOf(one) + ANSWER_OVERHEAD_LENGTH, 0) > KEPT_ANSWER_LENGTH) {
    message.answers.splice(0, message.sentAnswers);
    message.sentAnswers = 0;
  }
  message.answers.push([key, outcome]);
}

export interface ActiveEntity extends EntityName {
  /** `kind/id`, for maps and for messages to users. */
  readonly name: string;
  readonly queue: Message[];
  /** How many messages at the start of the queue a worker has. */
  inFlight: number;
  /** Monotonic, ms. In the future during the backoff after a crash. */
  readyAt: number;
  /** The entity may have crashed a worker, so its next turn runs alone. */
  isSuspect: boolean;
  /** The entity's open turn was lost between two shards, so its next turn gets a shard that waits until the turn ends. */
  runsToEnd: boolean;
}

/** The name of a kind has no `/`, unless it is escaped. */
export const nameOf = ({ kind, id }: EntityName): string => `${kind.replaceAll(/[%/]/g, encodeURIComponent)}/${id}`;

export class Mailboxes {
  /** The entities that no worker has, the longest waiting first. */
  readonly ready = new Set<ActiveEntity>();
  readonly asks = new AskGraph();
  queued = 0;
  readonly #clock: Clock;
  readonly #active = new Map<string, ActiveEntity>();
  #bytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The root turns of the asks that wait here, which the store does not know. */
  get openRoots(): string[] {
    return [...this.#active.values()].flatMap(({ queue }) => queue.flatMap(({ row, turnId }) => (row === null ? rootTurnOf(turnId) : [])));
  }

  find(entity: EntityName): ActiveEntity | undefined {
    return this.#active.get(nameOf(entity));
  }

  /**
   * Whether these fit into a share of the deployment's limits. Calls and timers may fill half, which leaves room for the tells of their
   * turns.
   */
  hasRoom(share: number, messages: number, bytes: number): boolean {
    return this.queued + messages <= share * MAX_QUEUED && this.#bytes + bytes <= share * MAX_QUEUED_BYTES;
  }

  push({ kind, id }: EntityName, message: Omit<Message, 'answers' | 'sentAnswers' | 'run'>): void {
    const name = nameOf({ kind, id });
    let entity = this.#active.get(name);
    if (entity === undefined) {
      entity = { kind, id, name, queue: [], inFlight: 0, readyAt: this.#clock.now(), isSuspect: false, runsToEnd: false };
      this.#active.set(name, entity);
      this.ready.add(entity);
    }
    entity.queue.push({ ...message, answers: [], sentAnswers: 0, run: null });
    this.queued += 1;
    this.#bytes += message.payload.length;
  }

  pushStored(row: MessageRow, isRetry = row.crashes > 0, isForced?: true): void {
    this.push(row, { name: row.message, payload: row.payload, asJson: false, turnId: turnOf(row), row, settle: null, isRetry, isForced });
  }

  take(entity: ActiveEntity, at: number): void {
    const [message] = entity.queue.splice(at, 1);
    this.queued -= 1;
    this.#bytes -= message?.payload.length ?? 0;
  }

  /** No worker has the entity any more. */
  release(entity: ActiveEntity): void {
    entity.inFlight = 0;
    if (entity.queue[0]?.run) Object.assign(entity.queue[0], { run: null, isRetry: true });
    entity.readyAt = this.#clock.now();
    this.asks.remove(entity.name);
    this.ready.delete(entity);
    if (entity.queue.length > 0) this.ready.add(entity);
    else this.#active.delete(entity.name);
  }
}
