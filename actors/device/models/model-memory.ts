import type { Claimant, Hold, Holders, Standing, Urgency } from '#actors/services/scheduling/memory-rule.ts';

import { ForeignUse } from './foreign-use.ts';
import { type Grant, type LoadChoice, loadChoicesOf, type LoadNeed } from './load-choices.ts';
import type { Debit, MemoryPool } from './memory-pools.ts';
import { holderName, shortageText } from './shortage-text.ts';

/**
 * The ledger of one device's memory, with one pool per GPU and one for main memory. The states of a model:
 *
 *   wanted ──fits──▶ loading ──▶ ready ──eviction requested──▶ yielding ──▶ leaving ──▶ (gone)
 *      │                           ▲                              │
 *      │ waits for evictions       └──────── it is busy ──────────┘
 *      └── no eviction can make it fit ──▶ refused, unless it `waits` for memory that the grid holds
 *
 * A model is debited with an estimate when its load starts, and with the engine's figure once it is ready. If it does not fit, idle models
 * are evicted, the least recently used first; only a model's pool knows whether it is idle. A load that waits also evicts the busy
 * models that give way to it (memory-rule.ts). Nothing is evicted unless that frees enough
 * memory. A model gets the first of its choices (load-choices.ts) that fits now or after the evictions. The engine splits a model over
 * GPUs by their free memory at the time of the load, so no other model loads on them meanwhile.
 *
 * Placement grants memory to jobs. It reports its grants to this ledger, and learns from it what else is in use.
 */

export interface ModelMemoryEvents {
  /** There is enough memory: the load may start on these GPUs, or on the CPU if the list is empty. */
  load(model: string, gpus: readonly number[], grant: Omit<Grant, 'debit'>): void;
  /** Asks the model's pool to unload it. The pool replies with `keeps` if the model is busy, or else the state `unloaded` follows. */
  askToGo(model: string, to?: Claimant): void;
  /** The load for which the model was asked to go is no longer wanted. */
  mayStay?(model: string): void;
  /** With a `hold`, the load may fit later. */
  refuse(model: string, reason: string, hold?: Hold): void;
  waits?(model: string, reason: string, hold: Hold): void;
  /** The memory that models and other programs use in each pool has changed. It is unavailable to jobs. */
  taken(bytes: Debit, forJobs: ForJobs): void;
}

interface ForJobs {
  /** The memory of the models that give way to jobs. */
  readonly yielding: Debit;
  readonly holders: readonly string[];
  /** A request waits for the memory of running shards, so no further shard may start. */
  readonly isAwaited: boolean;
}

interface Wanted extends LoadNeed, Urgency {
  reported?: string;
  needsJobsMemory?: boolean;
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
  standing?: Standing;
  askedFor?: Claimant | undefined;
}

/** Limits the models that a device can report, because it could invent any number of names. */
const MAX_HELD = 1_024;
/** A batch does not take the memory that jobs had, or asked for, this recently: it would be evicted again for the next shard. */
const BETWEEN_SHARDS_MS = 30_000;
/** During a load and for this long after it, readings may show the memory of models as that of other programs. */
const UNSETTLED_MS = 10_000;

export class ModelMemory {
  readonly #pools: readonly MemoryPool[];
  readonly #events: ModelMemoryEvents;
  readonly #held = new Map<string, Held>();
  /** The pending loads, in order of arrival. */
  readonly #wanted = new Map<string, Wanted>();
  readonly #foreign: readonly ForeignUse[];
  readonly #now: () => number;
  #jobs: Debit = [];
  #recentJobs = { debit: this.#jobs, at: -Infinity };
  #loadedAt = -Infinity;
  #reported = '';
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
  reclaimable(own: readonly string[], claimant?: Claimant): number[] {
    if (claimant === 'batch' && this.#wanted.size > 0) return this.#pools.map(() => 0);
    // A model without a standing has just been loaded, probably for a request.
    const isIdle = (held: Held): boolean =>
      !held.stays && (held.standing ? !held.standing.fixed : claimant !== 'batch') && mayEvict(held, { claimant });
    const evictable = [...this.#held].filter(
      ([model, held]) => own.includes(model) || (held.state === 'ready' ? isIdle(held) : held.state !== 'loading'),
    );
    return this.#room(claimant).map((bytes, at) => Math.max(0, bytes + sum(evictable.map(([, held]) => this.#takenBy(held, at)))));
  }

  /** As `free`, but negative for an overcommitted pool. */
  #room(claimant?: Claimant): number[] {
    return this.#pools.map(({ totalBytes, overheadBytes, gpu }, at) => {
      const allowed = gpu === null ? this.#limitBytes - this.#debited(at) : Infinity;
      return Math.min(totalBytes - this.#besideJobs(at), allowed) - this.#ofJobs(at, claimant) - overheadBytes;
    });
  }

  #ofJobs(at: number, claimant?: Claimant): number {
    const isRecent = claimant === 'batch' && this.#now() - this.#recentJobs.at < BETWEEN_SHARDS_MS;
    return Math.max(this.#jobs[at] ?? 0, isRecent ? (this.#recentJobs.debit[at] ?? 0) : 0);
  }

  /** The free memory once the turns of the loaded models are over, and `without` jobs, or without anything at all. */
  roomLater(claimant: Claimant | undefined, without?: 'jobs' | 'anything'): number[] {
    const all = [...this.#held.values()];
    const isSettled = this.#now() - this.#loadedAt >= UNSETTLED_MS && all.every(({ isLoaded }) => isLoaded);
    const fixed = without === 'anything' ? [] : all.filter(({ standing }) => standing?.fixed !== undefined);
    return this.#pools.map(({ totalBytes, overheadBytes, gpu }, at) => {
      const foreign = isSettled ? (this.#foreign[at]?.bytes ?? 0) : 0;
      const staying = sum(fixed.map((held) => this.#takenBy(held, at))) + (without === undefined ? this.#ofJobs(at, claimant) : 0);
      return Math.max(0, Math.min(totalBytes - foreign, gpu === null ? this.#limitBytes : Infinity) - overheadBytes - staying);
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

  /** Requests a load. A repeated request for a pending model keeps its place. */
  want(model: string, need: LoadNeed & Urgency): void {
    const held = this.#held.get(model);
    // The model is already accounted for. The device replies with its state.
    if (held !== undefined && held.state !== 'leaving') return this.#events.load(model, this.#gpusOf(held.debit), held.grant);
    this.#wanted.set(model, { ...need });
    if (need.waits === true) this.#changed();
    else this.#settle();
  }

  standing(model: string, standing: Standing): void {
    const held = this.#held.get(model);
    if (held === undefined) return;
    held.standing = standing;
    this.#changed();
  }

  /** Evicts the models that keep a shard from these bytes, as far as they give way to jobs. */
  freeForJob(needs: Debit): void {
    const most = this.#room().map((bytes, at) => bytes + this.#yielding(at));
    this.#recentJobs = { debit: needs.map((bytes, at) => bytes + (this.#jobs[at] ?? 0)), at: this.#now() };
    this.#changed();
    const fits: LoadChoice = (free) =>
      free.every((bytes, at) => bytes >= Math.min(needs[at] ?? 0, most[at] ?? 0)) ? { debit: needs } : null;
    this.#makesRoom(fits, { claimant: 'job', waits: true });
  }

  #yielding(at: number): number {
    return sum(Array.from(this.#held.values(), (held) => (held.standing?.givesWayTo.includes('job') ? this.#takenBy(held, at) : 0)));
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
    if (held !== undefined) held.state = 'leaving';
    if (wasWanted) this.#changed();
    return held !== undefined || !wasWanted;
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
        if (!held.isLoaded) this.#loadedAt = this.#now();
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
    const isPeak = this.#jobs.every((bytes, at) => bytes >= this.#ofJobs(at, 'batch'));
    if (less && isPeak) this.#recentJobs = { debit: this.#jobs, at: this.#now() };
    this.#jobs = promised;
    if (less) this.#changed();
    else this.#account();
  }

  /** Free bytes of each pool as the machine reports them, counting all users. */
  reading(free: readonly (number | null)[]): void {
    let hasMoreRoom = false;
    for (let at = 0; at < this.#pools.length; at++) if (this.#read(at, free[at] ?? null)) hasMoreRoom = true;
    if (hasMoreRoom || this.#wanted.size > 0) this.#changed();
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
    const forJobs = {
      yielding: taken.map((_, at) => this.#yielding(at)),
      holders: Array.from(this.#held, ([model, { standing }]) => holderName(model, standing)),
      isAwaited: [...this.#wanted.values()].some(({ needsJobsMemory }) => needsJobsMemory),
    };
    const report = sum(taken) === 0 && !forJobs.isAwaited ? '' : JSON.stringify([taken, forJobs]);
    if (report === this.#reported) return;
    this.#reported = report;
    this.#events.taken(taken, forJobs);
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

  /** Grants or refuses what can be decided now: first come, first served, and batches last. */
  #settle(): void {
    const isBatch = ([, { claimant }]: [string, Wanted]): number => Number(claimant === 'batch');
    // A later load must not take the memory that is being freed for an earlier one.
    let next: string | undefined;
    for (const [model, need] of [...this.#wanted].sort((a, b) => isBatch(a) - isBatch(b))) {
      // An event has settled it meanwhile, or it is still leaving.
      if (this.#wanted.get(model) !== need || this.#held.has(model)) continue;
      const room = next === undefined ? this.#roomFor(need) : null;
      if (room === 'is being made' && need.waits !== true) return;
      if (room === null || room === 'is being made') {
        this.#defer(model, need, next);
        if (room !== null) next = model;
        continue;
      }
      this.#wanted.delete(model);
      const { debit, ...grant } = room;
      this.#held.set(model, { debit, grant, state: 'loading', busy: 0, used: ++this.#uses, stays: false, isLoaded: false });
      this.#account();
      this.#events.load(model, this.#gpusOf(debit), grant);
    }
    for (const [model, held] of next === undefined ? this.#held : []) {
      if (held.state !== 'yielding' || (held.askedFor ?? 'job') === 'job') continue;
      held.state = 'ready';
      this.#events.mayStay?.(model);
    }
  }

  /** Refuses a load that does not fit now, or reports what it waits for. */
  #defer(model: string, need: Wanted, next: string | undefined): void {
    const { claimant, waits = false } = need;
    const fits = (without?: 'jobs' | 'anything'): boolean =>
      this.#choices(need).some((choice) => choice(this.roomLater(claimant, without)) !== null);
    const hold = fits() ? 'turn' : fits('anything') ? 'other' : undefined;
    const reason = this.#shortage(need) + (next === undefined ? '' : `; ${holderName(next)} is loaded first`);
    if (!waits || hold === undefined) {
      this.#wanted.delete(model);
      return this.#events.refuse(model, reason, hold);
    }
    need.needsJobsMemory ||= claimant === 'request' && hold === 'other' && fits('jobs');
    if (need.reported !== hold + reason) this.#events.waits?.(model, reason, hold);
    need.reported = hold + reason;
  }

  #choices(need: LoadNeed): LoadChoice[] {
    return loadChoicesOf(need, this.#pools, (at) => (this.#jobs[at] ?? 0) > 0 || this.#foreign[at]?.isInDoubt === true);
  }

  #roomFor(need: Wanted): Grant | 'is being made' | null {
    const free = this.#room(need.claimant).map((bytes) => Math.max(0, bytes));
    let getsGpus = false;
    for (const choice of this.#choices(need)) {
      const later = need.claimant === undefined ? null : choice(this.roomLater(need.claimant));
      const isOnGpus = later !== null && later.gpuBytes === undefined && this.#gpusOf(later.debit).length > 0;
      // Waiting for a turn on the GPUs is quicker than computing on the CPU.
      if (getsGpus && !isOnGpus) return null;
      getsGpus = isOnGpus;
      const grant = choice(free);
      if (grant !== null) return this.#disturbs(grant.debit) ? 'is being made' : grant;
      if (this.#makesRoom(choice, need)) return 'is being made';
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

  /** Evicts the models that give way, to make this choice fit. Returns false if evicting all of them would not be enough. */
  #makesRoom(choice: LoadChoice, urgency: Urgency): boolean {
    const room = this.#room(urgency.claimant);
    const idle: [string, Held][] = [];
    const loading: Held[] = [];
    for (const entry of this.#held) {
      const { state, stays } = entry[1];
      if (state === 'leaving' || state === 'yielding') loading.push(entry[1]);
      else if (state === 'ready' && !stays && mayEvict(entry[1], urgency)) idle.push(entry);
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
    idle.sort(([, a], [, b]) => b.busy - a.busy || b.used - a.used);
    // The busiest and most recently used first: a model whose memory is not needed stays loaded.
    let evictable = idle;
    for (const entry of idle) {
      const fewer = evictable.filter((other) => other !== entry);
      if (fitsWithout(fewer)) evictable = fewer;
    }
    for (const [model, held] of evictable.toReversed()) {
      held.state = 'yielding';
      held.askedFor = urgency.claimant;
      this.#events.askToGo(model, urgency.claimant);
    }
    return true;
  }

  holders(claimant?: Claimant): Holders {
    return [
      ...Array.from(this.#held, ([model, { debit, standing }]) => [holderName(model, standing), sum(debit)] as const),
      ['jobs', sum(this.#pools.map((_, at) => this.#ofJobs(at, claimant)))],
      ['other programs', sum(this.#foreign.map(({ bytes }) => bytes))],
    ];
  }

  #shortage(need: Wanted): string {
    const holders = this.holders(need.claimant);
    const { bytes: needsBytes } = need.fewer?.at(-1) ?? need;
    return shortageText({ needsBytes, holders, pools: this.#pools, free: this.free, limitBytes: this.#limitBytes });
  }
}

/** A standing may be a second old, so the model's pool has the last word. Only a load that has no other machine interrupts work. */
function mayEvict({ busy, standing }: Held, { claimant = 'request', waits = false }: Urgency): boolean {
  if (busy === 0 && (claimant === 'request' || standing === undefined)) return true;
  return (busy === 0 || waits) && standing?.givesWayTo.includes(claimant) === true;
}

function sum(debit: Debit): number {
  return debit.reduce((all, bytes) => all + bytes, 0);
}
