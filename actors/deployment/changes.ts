import type { DeploymentLimits } from '#contract/api/deployments.ts';
import {
  type CallRow,
  type DeploymentMethods,
  type DeploymentRow,
  type EntityChange,
  type EntityName,
  type MessageRow,
  type Ownership,
  UNTRIED,
  type VersionRow,
} from '#store/deployments.ts';

type Timer = EntityName & { readonly timer: string };

/**
 * What the DeploymentActor will commit at the end of its current round of work. The actor changes its memory at once, and tells others only
 * after the commit. If that fails, the actor restarts from the store.
 */
export class Changes {
  /** With the versions and limits of this round, and the size after the last commit. */
  row: DeploymentRow;
  /** Proves to the store that this actor owns the deployment. Its `stamp` is a token that changes with each commit. */
  owner: Ownership;
  /** The earliest time at which a timer may be due. */
  nextDueAt = 0;
  /** Is told each state after its commit; null if the entity was deleted. */
  onState: (entity: EntityName, state: Uint8Array | null) => void = () => {};
  readonly #store: Pick<DeploymentMethods, 'commitDeployment'>;
  readonly #firstStamp: string;
  #commits = 0;
  #lastNumber: number;
  #seconds = 0;
  #pending = noChanges();

  constructor(store: Pick<DeploymentMethods, 'commitDeployment'>, row: DeploymentRow, owner: Ownership) {
    this.#store = store;
    this.row = row;
    this.owner = owner;
    this.#firstStamp = owner.stamp;
    this.#lastNumber = row.lastNumber;
  }

  setVersions(versions: readonly VersionRow[] | null): void {
    this.row = { ...this.row, versions };
    this.#pending.hasVersions = true;
  }

  setLimits(limits: DeploymentLimits): void {
    this.row = { ...this.row, limits };
    this.#pending.hasLimits = true;
  }

  /** The changes of entities that this round has made so far. */
  get entities(): readonly EntityChange[] {
    return this.#pending.entities;
  }

  /** Stores a new message behind all earlier ones. Unlike its number, the id of its turn is not reused after a failover or a deletion. */
  add(message: Omit<MessageRow, 'number'>): MessageRow {
    const number = (this.#lastNumber += 1);
    const row = { ...message, number, turn: message.turn ?? `${this.#firstStamp}-${number}` };
    this.update(row);
    return row;
  }

  update(row: MessageRow): void {
    this.#pending.messages.set(row.number, row);
    this.nextDueAt = Math.min(this.nextDueAt, row.dueAt ?? Infinity);
  }

  remove({ number }: MessageRow): void {
    this.#pending.messages.delete(number);
    this.#pending.removed.push(number);
  }

  /** Replaces the timer of this name, unless it has fired. A `dueAt` of null cancels it. */
  setTimer({ kind, id }: EntityName, timer: string, dueAt: number | null, everyMs: number | null): void {
    const { timers, messages } = this.#pending;
    const key = `${kind}\0${id}\0${timer}`;
    messages.delete(timers.get(key)?.number ?? 0);
    const message = { ...UNTRIED, kind, id, message: 'timerDue', payload: JSON.stringify({ timer }), timer, dueAt, everyMs };
    timers.set(key, { timer: { kind, id, timer }, number: dueAt === null ? 0 : this.add(message).number });
  }

  /** At most once for an entity in a round. */
  changeEntity(change: EntityChange): void {
    this.#pending.entities.push(change);
    this.#pending.turns += change.turns;
  }

  /** Instead of `changeEntity`, if the last of its turns has deleted it. Those turns must have set no timer. */
  endEntity({ kind, id }: EntityName, turns: number): void {
    this.#pending.ended.push({ kind, id });
    this.#pending.turns += turns;
  }

  /** The round must have no other change of the entity. */
  deleteEntity({ kind, id }: EntityName): void {
    this.#pending.deleted.push({ kind, id });
  }

  recordCall(call: CallRow): void {
    this.#pending.calls.push(call);
  }

  /** The round must not record a call with this key. */
  forgetCall(key: string): void {
    this.#pending.forgottenCalls.push(key);
  }

  /** The turn will not run again, so its asks and steps are deleted. */
  endTurn(turnId: string): void {
    this.#pending.endedTurns.push(turnId);
  }

  /** Adds run time, which is stored with the next other change. */
  addUsage(seconds: number): void {
    this.#seconds += seconds;
  }

  afterCommit(then: () => void): void {
    this.#pending.callbacks.push(then);
  }

  /** @throws what the store throws; the outcome is unknown then */
  async commit(): Promise<void> {
    const {
      hasVersions,
      hasLimits,
      turns,
      entities,
      messages,
      removed,
      timers,
      deleted,
      ended,
      calls,
      endedTurns,
      forgottenCalls,
      callbacks,
    } = this.#pending;
    this.#pending = noChanges();
    // Even a turn that stores nothing is committed, so that a coordinator which has lost the deployment answers no read.
    const rows = entities.length + messages.size + removed.length + timers.size + deleted.length + ended.length + calls.length;
    if (hasVersions || hasLimits || rows + endedTurns.length + forgottenCalls.length > 0) {
      const stamp = `${this.#firstStamp}.${(this.#commits += 1)}`;
      const size = await this.#store.commitDeployment(this.owner, {
        stamp,
        lastNumber: this.#lastNumber,
        turns,
        seconds: this.#seconds,
        versions: hasVersions ? this.row.versions : undefined,
        limits: hasLimits ? this.row.limits : undefined,
        entities,
        messages: [...messages.values()],
        removed,
        cancelled: Array.from(timers.values(), ({ timer }) => timer),
        deleted,
        ended,
        calls,
        endedTurns,
        forgottenCalls,
      });
      this.row = { ...this.row, ...size };
      this.owner = { ...this.owner, stamp };
      this.#seconds = 0;
    }
    for (const change of entities) if (change.state !== null) this.onState(change, change.state);
    for (const entity of [...ended, ...deleted]) this.onState(entity, null);
    for (const then of callbacks) then();
  }
}

function noChanges() {
  return {
    hasVersions: false,
    hasLimits: false,
    turns: 0,
    entities: [] as EntityChange[],
    messages: new Map<number, MessageRow>(),
    removed: [] as number[],
    timers: new Map<string, { readonly timer: Timer; readonly number: number }>(),
    deleted: [] as EntityName[],
    ended: [] as EntityName[],
    calls: [] as CallRow[],
    endedTurns: [] as string[],
    forgottenCalls: [] as string[],
    callbacks: [] as (() => void)[],
  };
}
