import { type LockMode, RolledBack, type RowKey, RowLocks } from './row-locks.ts';

/**
 * PostgreSQL's READ COMMITTED for in-memory tables.
 *
 * A transaction is a series of statements. What a method reads after a statement starts, without awaiting, is that statement's snapshot,
 * and contains only committed data. Writes are buffered and become visible atomically at the commit. Rows are locked by table and key. A
 * statement that waited for a lock must read the row again, as PostgreSQL re-evaluates its condition on the newest version.
 *
 * `pace` injects latency and faults. A failure at `answer` happens after the commit, so the caller does not learn that it succeeded.
 */

export type Moment = 'statement' | 'row' | 'commit' | 'answer';

/** The store method in progress, and the partition epochs that its caller supplied. */
export interface Operation {
  readonly method: string;
  readonly epochs: ReadonlyMap<number, number | undefined>;
}

/**
 * Called before each statement and commit, after a row is locked, and between a commit and its reply. It may delay, and may throw the
 * errors that `pg` would.
 */
export type Pace = (moment: Moment, what: Operation) => Promise<void> | undefined;

const NO_EPOCHS: ReadonlyMap<number, number> = new Map();

/** The maximum number of tries of a transaction that hits deadlocks or serialization failures. */
const MAX_TRIES = 5;

/** A statement that locks hundreds of rows is delayed at only some of them. */
const PACED_ROWS = 8;

/** The server closed the connection, so the outcome of the current operation is unknown. */
export class ConnectionLost extends Error {
  override readonly name = 'ConnectionLost';
  readonly code = '57P01';

  constructor() {
    super('terminating connection due to administrator command');
  }
}

type Undo = () => void;

/** The state that all connections share: locks, open transactions and the undo log of recent commits. */
export class Engine {
  readonly locks = new RowLocks();
  readonly open = new Set<Transaction>();
  /** The number of locks requested on a row with a lower id than one already held. */
  lockOrderViolations = 0;
  /** The undo steps of each commit, newest last. Kept only if `history` is above 0. */
  readonly #undo: Undo[][] = [];
  readonly #history: number;
  #commits = 0;

  constructor(history: number) {
    this.#history = history;
  }

  get commits(): number {
    return this.#commits;
  }

  committed(undo: Undo[]): void {
    this.#commits += 1;
    if (this.#history === 0) return;
    this.#undo.push(undo);
    if (this.#undo.length > this.#history) this.#undo.shift();
  }

  get keepsHistory(): boolean {
    return this.#history > 0;
  }

  /** Undoes the last commits, newest first. Returns how many it could undo. */
  lose(commits: number): number {
    let lost = 0;
    for (; lost < commits; lost++) {
      const undo = this.#undo.pop();
      if (undo === undefined) break;
      for (const step of undo.toReversed()) step();
      this.#commits -= 1;
    }
    return lost;
  }
}

type Write = (undo: Undo[] | null) => void;

export class Transaction {
  readonly #engine: Engine;
  readonly #pace: Pace | undefined;
  readonly method: string;
  /** The epochs that the caller supplied, which may be stale. */
  readonly epochs = new Map<number, number | undefined>();
  /** The highest id that was locked, by table. */
  readonly #highest = new Map<string, number>();
  readonly #writes: Write[] = [];
  #lost: Error | null = null;

  constructor(engine: Engine, method: string, pace: Pace | undefined) {
    this.#engine = engine;
    this.method = method;
    this.#pace = pace;
  }

  /** Starts the next statement. What is read from now until the next await is its snapshot. */
  async statement(): Promise<void> {
    await this.#wait('statement');
  }

  /** Locks rows one by one in the given order, within the current statement. */
  async lock(table: string, keys: Iterable<RowKey>, mode: LockMode): Promise<void> {
    let rows = 0;
    for (const key of keys) {
      if (!this.#isInOrder(table, key) && !this.#engine.locks.holds(this, table, key)) this.#engine.lockOrderViolations += 1;
      const wait = this.#engine.locks.acquire(this, table, key, mode);
      if (wait !== undefined) await wait;
      rows += 1;
      const pause = rows <= PACED_ROWS || rows % PACED_ROWS === 0 ? this.#pace?.('row', this) : undefined;
      if (pause !== undefined) await pause;
      this.#check();
    }
  }

  /** `skip locked`: returns false if another transaction holds a conflicting lock. */
  tryLock(table: string, key: RowKey, mode: LockMode): boolean {
    const taken = this.#engine.locks.tryAcquire(this, table, key, mode);
    if (taken) this.#isInOrder(table, key);
    return taken;
  }

  #isInOrder(table: string, key: RowKey): boolean {
    if (typeof key === 'string') return true;
    const highest = this.#highest.get(table) ?? key;
    this.#highest.set(table, Math.max(highest, key));
    return key >= highest;
  }

  /** Updates fields of a row at the commit. */
  set<Row extends object>(row: Row, changes: Partial<Row>): void {
    this.#writes.push((undo) => {
      if (undo !== null) {
        const before: Partial<Row> = {};
        for (const field of Object.keys(changes) as (keyof Row)[]) before[field] = row[field];
        undo.push(() => void Object.assign(row, before));
      }
      Object.assign(row, changes);
    });
  }

  put<Key, Value>(map: Map<Key, Value>, key: Key, value: Value): void {
    this.#writes.push((undo) => {
      if (undo !== null) {
        const had = map.has(key);
        const before = map.get(key) as Value;
        undo.push(() => void (had ? map.set(key, before) : map.delete(key)));
      }
      map.set(key, value);
    });
  }

  remove<Key, Value>(map: Map<Key, Value>, key: Key): void {
    this.#writes.push((undo) => {
      const before = map.get(key);
      if (undo !== null && before !== undefined) undo.push(() => void map.set(key, before));
      map.delete(key);
    });
  }

  append<Value>(list: Value[], value: Value): void {
    this.#writes.push((undo) => {
      undo?.push(() => void list.splice(list.lastIndexOf(value), 1));
      list.push(value);
    });
  }

  /** Applies all writes and releases all locks atomically. */
  async commit(): Promise<void> {
    await this.#wait('commit');
    const undo: Undo[] | null = this.#engine.keepsHistory ? [] : null;
    for (const write of this.#writes) write(undo);
    if (this.#writes.length > 0) this.#engine.committed(undo ?? []);
    this.end();
    await this.#pace?.('answer', this);
  }

  /** Releases the locks and discards uncommitted writes. */
  end(): void {
    this.#engine.open.delete(this);
    this.#engine.locks.release(this);
  }

  /** Rolls back after a lost connection. The transaction's next statement throws `error`. */
  lose(error: Error): void {
    this.#lost = error;
    this.#engine.locks.giveUp(this, error);
    this.end();
  }

  async #wait(moment: Moment): Promise<void> {
    this.#check();
    await this.#pace?.(moment, this);
    this.#check();
  }

  #check(): void {
    if (this.#lost !== null) throw this.#lost;
  }
}

/** One client's connection to the tables. */
export class Connection {
  readonly engine: Engine;
  readonly #pace: Pace | undefined;
  readonly #mine = new Set<Transaction>();
  #closed: Error | null = null;

  constructor(engine: Engine, pace: Pace | undefined) {
    this.engine = engine;
    this.#pace = pace;
  }

  /** Runs `work` in one transaction, and retries it after a deadlock or a serialization failure. */
  async transaction<T>(method: string, work: (tx: Transaction) => Promise<T> | T): Promise<T> {
    for (let tries = 1; ; tries++) {
      if (this.#closed !== null) throw this.#closed;
      const tx = new Transaction(this.engine, method, this.#pace);
      this.engine.open.add(tx);
      this.#mine.add(tx);
      try {
        const result = await work(tx);
        await tx.commit();
        return result;
      } catch (error) {
        if (tries === MAX_TRIES || !(error instanceof RolledBack)) throw error;
      } finally {
        tx.end();
        this.#mine.delete(tx);
      }
    }
  }

  /** Runs one read-only statement outside any transaction. */
  async read<T>(method: string, work: () => T): Promise<T> {
    if (this.#closed !== null) throw this.#closed;
    await this.#pace?.('statement', { method, epochs: NO_EPOCHS });
    const result = work();
    await this.#pace?.('answer', { method, epochs: NO_EPOCHS });
    return result;
  }

  /** Simulates the death of the client: its open transactions are rolled back. */
  close(): void {
    this.#closed = new ConnectionLost();
    for (const tx of this.#mine) tx.lose(this.#closed);
  }
}
