/**
 * The part of PostgreSQL's row locks that the store uses. Locks are held until the transaction ends and granted in request order. A wait
 * that would deadlock fails at once with PostgreSQL's error (PostgreSQL itself checks after a second). Source: PostgreSQL manual, 13.3.2,
 * table of conflicting row-level locks.
 */

export type LockMode = 'key share' | 'share' | 'no key update' | 'update';

/** Two locks conflict if the sum of their strengths is at least this. */
const CONFLICT = 3;
const STRENGTH: Readonly<Record<LockMode, number>> = { 'key share': 0, share: 1, 'no key update': 2, update: 3 };

/** Identifies a row within its table. */
export type RowKey = string | number;

/** The transaction that holds a lock or waits for one. */
export type Owner = object;

interface Waiter {
  readonly owner: Owner;
  readonly mode: LockMode;
  readonly granted: PromiseWithResolvers<void>;
}

interface Holder {
  readonly owner: Owner;
  mode: LockMode;
}

interface LockedRow {
  /** All locked rows of the same table, including this one. */
  readonly table: Map<RowKey, LockedRow>;
  readonly key: RowKey;
  /** Usually one. */
  holders: Holder[];
  waiting: Waiter[];
}

/** PostgreSQL's error for a deadlock or a serialization failure. */
export class RolledBack extends Error {
  override readonly name = 'RolledBack';
  readonly code: '40001' | '40P01';

  constructor(code: '40001' | '40P01') {
    super(code === '40P01' ? 'deadlock detected' : 'could not serialize access due to concurrent update');
    this.code = code;
  }
}

export class RowLocks {
  readonly #tables = new Map<string, Map<RowKey, LockedRow>>();
  /** The rows that an owner holds, in the order of acquisition. */
  readonly #held = new Map<Owner, LockedRow[]>();
  /** The row that an owner waits for. */
  readonly #waits = new Map<Owner, LockedRow>();

  /** The number of waits that failed because they would have deadlocked. */
  deadlocks = 0;

  /** The number of rows that are locked or waited for. */
  get size(): number {
    return [...this.#tables.values()].reduce((sum, rows) => sum + rows.size, 0);
  }

  /** Whether the owner holds the row in any mode. */
  holds(owner: Owner, table: string, key: RowKey): boolean {
    const row = this.#tables.get(table)?.get(key);
    return row !== undefined && holderOf(row, owner) !== undefined;
  }

  /**
   * Returns undefined if the lock is granted at once. Otherwise the promise resolves when it is granted, or rejects if the wait is aborted.
   */
  acquire(owner: Owner, table: string, key: RowKey, mode: LockMode): Promise<void> | undefined {
    const row = this.#rowOf(table, key);
    if (row.waiting.length === 0 ? free(row, owner, mode) : holderOf(row, owner) !== undefined && free(row, owner, mode)) {
      this.#hold(row, owner, mode);
      return undefined;
    }
    const waiter: Waiter = { owner, mode, granted: Promise.withResolvers<void>() };
    if (this.#closesCycle(row, waiter)) {
      tidy(row);
      this.deadlocks += 1;
      return Promise.reject(new RolledBack('40P01'));
    }
    row.waiting.push(waiter);
    this.#waits.set(owner, row);
    return waiter.granted.promise;
  }

  /** Takes the lock only if that needs no wait (`skip locked`). */
  tryAcquire(owner: Owner, table: string, key: RowKey, mode: LockMode): boolean {
    const row = this.#rowOf(table, key);
    const taken = row.waiting.length === 0 && free(row, owner, mode);
    if (taken) this.#hold(row, owner, mode);
    tidy(row);
    return taken;
  }

  /** Releases all locks of a finished transaction, and grants them to waiters in request order. */
  release(owner: Owner): void {
    const rows = this.#held.get(owner);
    if (rows === undefined) return;
    this.#held.delete(owner);
    for (const row of rows) {
      row.holders = row.holders.filter((holder) => holder.owner !== owner);
      this.#grant(row);
      tidy(row);
    }
  }

  /** Aborts the owner's wait because its connection was lost. */
  giveUp(owner: Owner, error: Error): void {
    const row = this.#waits.get(owner);
    if (row === undefined) return;
    this.#waits.delete(owner);
    const waiter = row.waiting.find((one) => one.owner === owner);
    row.waiting = row.waiting.filter((one) => one !== waiter);
    waiter?.granted.reject(error);
    this.#grant(row);
    tidy(row);
  }

  #rowOf(name: string, key: RowKey): LockedRow {
    let table = this.#tables.get(name);
    if (table === undefined) this.#tables.set(name, (table = new Map()));
    let row = table.get(key);
    if (row === undefined) table.set(key, (row = { table, key, holders: [], waiting: [] }));
    return row;
  }

  #hold(row: LockedRow, owner: Owner, mode: LockMode): void {
    const holder = holderOf(row, owner);
    if (holder !== undefined) {
      if (STRENGTH[holder.mode] < STRENGTH[mode]) holder.mode = mode;
      return;
    }
    row.holders.push({ owner, mode });
    const rows = this.#held.get(owner);
    if (rows === undefined) this.#held.set(owner, [row]);
    else rows.push(row);
  }

  #grant(row: LockedRow): void {
    for (let next = row.waiting[0]; next !== undefined && free(row, next.owner, next.mode); next = row.waiting[0]) {
      row.waiting.shift();
      this.#waits.delete(next.owner);
      this.#hold(row, next.owner, next.mode);
      next.granted.resolve();
    }
  }

  /** Whether this wait would close a cycle in the wait-for graph. */
  #closesCycle(row: LockedRow, waiter: Waiter): boolean {
    const seen = new Set<Owner>();
    const open = blockers(row, waiter);
    for (let next = open.pop(); next !== undefined; next = open.pop()) {
      if (next === waiter.owner) return true;
      if (seen.has(next)) continue;
      seen.add(next);
      const waitsFor = this.#waits.get(next);
      const itself = waitsFor?.waiting.find((one) => one.owner === next);
      if (waitsFor !== undefined && itself !== undefined) open.push(...blockers(waitsFor, itself));
    }
    return false;
  }
}

function blockers(row: LockedRow, waiter: Waiter): Owner[] {
  const holders = row.holders.filter(({ owner, mode }) => owner !== waiter.owner && conflict(mode, waiter.mode));
  const at = row.waiting.indexOf(waiter);
  const before = at < 0 ? row.waiting : row.waiting.slice(0, at);
  return [...holders, ...before].map(({ owner }) => owner);
}

function free(row: LockedRow, owner: Owner, mode: LockMode): boolean {
  return row.holders.every((holder) => holder.owner === owner || !conflict(holder.mode, mode));
}

function holderOf(row: LockedRow, owner: Owner): Holder | undefined {
  return row.holders.find((holder) => holder.owner === owner);
}

function tidy(row: LockedRow): void {
  if (row.holders.length === 0 && row.waiting.length === 0) row.table.delete(row.key);
}

function conflict(a: LockMode, b: LockMode): boolean {
  return STRENGTH[a] + STRENGTH[b] >= CONFLICT;
}
