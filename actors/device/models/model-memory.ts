import { mibWords } from '#contract/agent/machine-limits.ts';
import { MIB } from '#contract/primitives.ts';

import { ForeignUse } from './foreign-use.ts';
import { type Grant, type LoadChoice, loadChoicesOf, type LoadNeed } from './load-choices.ts';
import type { Debit, MemoryPool } from './memory-pools.ts';

/**
 * The ledger of one device's memory, with one pool per GPU and one for main memory. The states of a model:
 *
 *   wanted ──fits──▶ loading ──▶ ready ──eviction requested──▶ yielding ──▶ leaving ──▶ (gone)
 *      │                           ▲                              │
 *      │ waits for evictions       └──────── it is busy ──────────┘
 *      └── no eviction can make it fit ──▶ refused
 *
 * A model is debited with an estimate when its load starts, and with the engine's figure once it is ready. If it does not fit, idle models
 * are evicted, the least recently used first; only a model's pool knows whether it is idle. Nothing is evicted unless that frees enough
 * memory. A model gets the first of its choices (load-choices.ts) that fits now or after the evictions. The engine splits a model over
 * GPUs by their free memory at the time of the load, so no other model loads on them meanwhile.
 *
 * Placement grants memory to jobs. It reports its grants to this ledger, and learns from it what else is in use.
 */

export interface ModelMemoryEvents {
  /** There is enough memory: the load may start on these GPUs, or on the CPU if the list is empty. */
  load(model: string, gpus: readonly number[], grant: Omit<Grant, 'debit'>): void;
  /** Asks the model's pool to unload it. The pool replies with `keeps` if the model is busy, or else the state `unloaded` follows. */
  askToGo(model: string): void;
  refuse(model: string, reason: string): void;
  /** The memory that models and other programs use in each pool has changed. It is unavailable to jobs. */
  taken(bytes: Debit): void;
}

interface Held {
  debit: Debit;
  readonly grant: Omit<Grant, 'debit'>;
  state: 'loading' | 'ready' | 'yielding' | 'leaving';
  /** The number of running generations. */
  busy: number;
  /** The order of last use: greater is more recent. */
  used: number;
  /** The pool refused to unload the model, and its use has not changed since. */
  stays: boolean;
  /** The load has finished. Earlier readings are assumed not to include the model, whose download may take minutes. */
  isLoaded: boolean;
}

/** Limits the models that a device can report, because it could invent any number of names. */
const MAX_HELD = 1_024;

export class ModelMemory {
  readonly #pools: readonly MemoryPool[];
  readonly #events: ModelMemoryEvents;
  readonly #held = new Map<string, Held>();
  /** The pending loads, in order of arrival. */
  readonly #wanted = new Map<string, LoadNeed>();
  readonly #foreign: readonly ForeignUse[];
  readonly #now: () => number;
  #jobs: Debit = [];
  #reported: Debit = [];
  #uses = 0;
  #limitBytes = Infinity;

  /** @param now monotonic, ms */
  constructor(pools: readonly MemoryPool[], events: ModelMemoryEvents, now: () => number) {
    this.#now = now;
    this.#foreign = pools.map(() => new ForeignUse());
    this.#pools = pools;
    this.#events = events;
  }

  /** Bytes of one GPU (null: of main memory) that are charged to models, including models that are still loading. */
  onGpu(gpu: number | null): number {
    return this.#debited(this.#pools.findIndex((pool) => pool.gpu === gpu));
  }

  /** The bytes of each pool that models, jobs and other programs leave for another model. */
  get free(): number[] {
    return this.#room().map((bytes) => Math.max(0, bytes));
  }

  /** As `free`, after the eviction of all idle models and of those in `own`. */
  reclaimable(own: readonly string[]): number[] {
    const evictable = [...this.#held].filter(([model, { state, busy, stays }]) =>
      state === 'ready' ? (busy === 0 && !stays) || own.includes(model) : state !== 'loading' || own.includes(model),
    );
    return this.#room().map((bytes, at) => Math.max(0, bytes + sum(evictable.map(([, held]) => this.#takenBy(held, at)))));
  }

  /** As `free`, but negative for an overcommitted pool. */
  #room(): number[] {
    return this.#pools.map(({ totalBytes, overheadBytes, gpu }, at) => {
      const allowed = gpu === null ? this.#limitBytes - this.#debited(at) : Infinity;
      return Math.min(totalBytes - this.#besideJobs(at), allowed) - (this.#jobs[at] ?? 0) - overheadBytes;
    });
  }

  /** Sets the most main memory that models and jobs may have together. The agent itself unloads the models that exceed it. */
  limit(bytes: number): void {
    if (bytes === this.#limitBytes) return;
    this.#limitBytes = bytes;
    this.#changed();
  }

  #besideJobs(at: number): number {
    return this.#debited(at) + (this.#foreign[at]?.bytes ?? 0);
  }

  /** Requests a load. A repeated request for a pending model changes nothing. */
  want(model: string, need: LoadNeed): void {
    const held = this.#held.get(model);
    // The model is already accounted for. The device replies with its state.
    if (held !== undefined && held.state !== 'leaving') return this.#events.load(model, this.#gpusOf(held.debit), held.grant);
    this.#wanted.set(model, need);
    this.#settle();
  }

  /** Whether generations of the model are running. */
  isBusy(model: string): boolean {
    return (this.#held.get(model)?.busy ?? 0) > 0;
  }

  /** The model's pool refused to unload it, because it is busy. */
  keeps(model: string): void {
    const held = this.#held.get(model);
    if (held?.state !== 'yielding') return;
    held.state = 'ready';
    held.stays = true;
    this.#settle();
  }

  /**
   * Marks the model as unloading; its bytes stay debited until the agent has freed them. Returns false if its load had not started, and
   * cancels that load.
   */
  leaves(model: string): boolean {
    // The model may have been requested again while it was unloading.
    const wasWanted = this.#wanted.delete(model);
    const held = this.#held.get(model);
    if (held === undefined) return !wasWanted;
    held.state = 'leaving';
    return true;
  }

  /**
   * Applies a state that the device reports. Returns false if the model was unloaded but is requested again, so that its pool need not be
   * told.
   *
   * @param gpus the GPUs that hold the model, if the device reports them
   * @param cpuBytes the main memory that a model on GPUs uses in addition to `bytes`
   */
  state(
    model: string,
    state: 'downloading' | 'loading' | 'ready' | 'unloaded' | 'failed',
    bytes: number,
    gpus?: readonly number[],
    cpuBytes?: number,
  ): boolean {
    const held = this.#held.get(model);
    if (state === 'unloaded' || state === 'failed') {
      this.#held.delete(model);
      const again = this.#wanted.has(model);
      this.#changed();
      return !again;
    }
    if (state === 'ready') {
      if (held === undefined && this.#held.size >= MAX_HELD) return true;
      const debit = this.#corrected(held?.debit, bytes, gpus, cpuBytes);
      // A model that was not requested was loaded for an earlier session.
      if (held === undefined) {
        const found: Held = { debit, grant: {}, state: 'ready', busy: 0, used: 0, stays: false, isLoaded: true };
        this.#held.set(model, found);
        for (const [at, foreign] of this.#foreign.entries()) foreign.recognise(this.#takenBy(found, at));
      } else {
        held.isLoaded = true;
        if (held.state === 'loading') held.state = 'ready';
        held.debit = debit;
      }
      this.#changed();
    } else if (held !== undefined && bytes > sum(held.debit)) {
      held.debit = this.#corrected(held.debit, bytes, gpus);
      this.#account();
    }
    return true;
  }

  /** Counts a generation of the model that starts (1) or ends (-1). */
  use(model: string, by: 1 | -1): void {
    const held = this.#held.get(model);
    if (held === undefined) return;
    held.busy = Math.max(0, held.busy + by);
    held.used = ++this.#uses;
    if (by < 0) this.#changed();
  }

  /** Sets the bytes of each pool that were granted to jobs. Jobs are assumed to use all of them. */
  jobs(promised: Debit): void {
    const less = this.#jobs.some((bytes, at) => (promised[at] ?? 0) < bytes);
    this.#jobs = promised;
    if (less) this.#changed();
    else this.#account();
  }

  /** Free bytes of each pool as the machine reports them, counting all users. */
  reading(free: readonly (number | null)[]): void {
    let hasMoreRoom = false;
    for (let at = 0; at < this.#pools.length; at++) if (this.#read(at, free[at] ?? null)) hasMoreRoom = true;
    if (hasMoreRoom) this.#changed();
    else this.#account();
  }

  /** Applies a reading of one pool. Returns whether other programs use less of it than before. */
  #read(at: number, free: number | null): boolean {
    const pool = this.#pools[at];
    const foreign = this.#foreign[at];
    if (pool === undefined || foreign === undefined) return false;
    const before = foreign.bytes;
    foreign.read(free === null ? null : pool.totalBytes - free, this.#now());
    return foreign.bytes < before;
  }

  /** Updates the derived figures. Call it after every change. */
  #account(): void {
    this.#foreign.forEach((foreign, at) => foreign.ours(this.#debited(at, 'loaded') + (this.#jobs[at] ?? 0), this.#now()));
    // Without a model in it, main memory is left to placement's reading: it changes with every heartbeat of every machine.
    const taken = this.#pools.map(({ gpu }, at) => (gpu === null && this.#debited(at) === 0 ? 0 : this.#besideJobs(at)));
    if (taken.every((bytes, at) => bytes === (this.#reported[at] ?? 0))) return;
    this.#reported = taken;
    this.#events.taken(taken);
  }

  #debited(at: number, of: 'all' | 'loaded' = 'all'): number {
    if (this.#held.size === 0) return 0;
    let bytes = 0;
    for (const held of this.#held.values()) if (of === 'all' || held.isLoaded) bytes += this.#takenBy(held, at);
    return bytes;
  }

  #takenBy({ debit }: Held, at: number): number {
    const bytes = debit[at] ?? 0;
    return bytes === 0 ? 0 : bytes + (this.#pools[at]?.overheadBytes ?? 0);
  }

  #gpusOf(debit: Debit): number[] {
    return this.#pools.flatMap(({ gpu }, at) => (gpu !== null && (debit[at] ?? 0) > 0 ? [gpu] : []));
  }

  /** Distributes the model's measured bytes over the GPUs that the device reported, or else in the proportions of the estimate. */
  #corrected(debit: Debit | undefined, bytes: number, reported: readonly number[] | undefined, cpuBytes?: number): Debit {
    // A GPU without dedicated memory uses main memory.
    const gpus = (reported ?? []).filter((gpu) => this.#pools.some((pool) => pool.gpu === gpu));
    const known = debit !== undefined && (reported === undefined || gpus.join() === this.#gpusOf(debit).join());
    const isUsed = (pool: MemoryPool): boolean => (pool.gpu === null ? gpus.length === 0 : gpus.includes(pool.gpu));
    const parts = known && sum(debit) > 0 ? debit : this.#pools.map((pool) => (isUsed(pool) ? pool.totalBytes : 0));
    // For a model on GPUs, `bytes` is GPU memory only. The main-memory pool gets `cpuBytes`, and `bytes` is divided among the other pools.
    const mainMemory = this.#gpusOf(parts).length === 0 ? -1 : this.#pools.findIndex(({ gpu }) => gpu === null);
    const shared = Math.max(1, sum(parts) - (parts[mainMemory] ?? 0));
    return parts.map((part, at) => (at === mainMemory ? (cpuBytes ?? part) : Math.ceil((bytes * part) / shared)));
  }

  #changed(): void {
    for (const held of this.#held.values()) held.stays = false;
    this.#settle();
    this.#account();
  }

  /** Grants or refuses what can be decided now, first come, first served. */
  #settle(): void {
    for (const [model, need] of this.#wanted) {
      if (this.#held.has(model)) return; // it is still leaving
      const room = this.#roomFor(need);
      if (room === 'is being made') return;
      this.#wanted.delete(model);
      if (room === null) {
        this.#events.refuse(model, `it needs about ${gib((need.fewer?.at(-1) ?? need).bytes)} GiB of memory, and ${this.#whatIsFree()}`);
        continue;
      }
      const { debit, ...grant } = room;
      this.#held.set(model, { debit, grant, state: 'loading', busy: 0, used: ++this.#uses, stays: false, isLoaded: false });
      this.#account();
      this.#events.load(model, this.#gpusOf(debit), grant);
    }
  }

  #roomFor(need: LoadNeed): Grant | 'is being made' | null {
    const mayHaveMore = (at: number): boolean => (this.#jobs[at] ?? 0) > 0 || this.#foreign[at]?.isInDoubt === true;
    for (const choice of loadChoicesOf(need, this.#pools, mayHaveMore)) {
      const grant = choice(this.free);
      if (grant !== null) return this.#disturbs(grant.debit) ? 'is being made' : grant;
      if (this.#makesRoom(choice)) return 'is being made';
    }
    return null;
  }

  /**
   * Whether this load would overlap another on a GPU while one of them is split. The engine splits by free memory, which the other load
   * changes.
   */
  #disturbs(debit: Debit): boolean {
    const isSplit = (parts: Debit): boolean => parts.filter((bytes) => bytes > 0).length > 1;
    return [...this.#held.values()].some(
      (held) =>
        held.state === 'loading' &&
        (isSplit(debit) || isSplit(held.debit)) &&
        held.debit.some((bytes, at) => bytes > 0 && (debit[at] ?? 0) > 0),
    );
  }

  /** Evicts idle models to make this choice fit. Returns false if evicting all of them would not be enough. */
  #makesRoom(choice: LoadChoice): boolean {
    const room = this.#room();
    const idle: [string, Held][] = [];
    const loading: Held[] = [];
    for (const entry of this.#held) {
      const { state, busy, stays } = entry[1];
      if (state === 'leaving' || state === 'yielding') loading.push(entry[1]);
      else if (state === 'ready' && busy === 0 && !stays) idle.push(entry);
    }
    const fitsWithout = (gone: readonly [string, Held][]): boolean => {
      const all = [...loading, ...gone.map(([, held]) => held)];
      const then = room.map((bytes, at) =>
        Math.max(
          0,
          all.reduce((sum, held) => sum + this.#takenBy(held, at), bytes),
        ),
      );
      return choice(then) !== null;
    };
    if (!fitsWithout(idle)) return false;
    idle.sort(([, a], [, b]) => b.used - a.used);
    // Most recently used first: a model whose memory is not needed stays loaded.
    let evictable = idle;
    for (const entry of idle) {
      const fewer = evictable.filter((other) => other !== entry);
      if (fitsWithout(fewer)) evictable = fewer;
    }
    for (const [model, held] of evictable.toReversed()) {
      held.state = 'yielding';
      this.#events.askToGo(model);
    }
    return true;
  }

  #whatIsFree(): string {
    const { free } = this;
    const limit = this.#limitBytes === Infinity ? '' : ` (its user or its pool limits the memory to ${mibWords(this.#limitBytes / MIB)})`;
    if (free.length === 1) return `${gib(free[0] ?? 0)} GiB are free${limit}`;
    const parts = this.#pools.map(({ gpu }, at) => `${gib(free[at] ?? 0)} GiB ${gpu === null ? 'of main memory' : `on GPU ${gpu}`}`);
    return `the free memory is ${parts.join(', ')}${limit}`;
  }
}

function sum(debit: Debit): number {
  return debit.reduce((all, bytes) => all + bytes, 0);
}

function gib(bytes: number): string {
  return (bytes / 1024 ** 3).toFixed(1);
}
