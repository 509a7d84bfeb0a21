import {
  addClaim,
  type ResourceClaim,
  freeMiB,
  ledgerWithout,
  type MachineLedger,
  removeClaim,
  useOf,
} from '#actors/services/scheduling/machine-ledger.ts';
import type { MemoryClaimant, MemoryObstacle, Holders, EvictionTerms, Urgency } from '#actors/services/scheduling/memory-rule.ts';
import { mustLeave } from '#actors/services/scheduling/must-leave.ts';
import { MIB } from '#contract/primitives.ts';

import { ForeignUse } from './foreign-use.ts';
import { type MemoryGrant, type LoadChoice, loadChoicesOf, type LoadNeed } from './load-choices.ts';
import type { Debit, MemoryPool } from './memory-pools.ts';
import { holderName, shortageText } from './shortage-text.ts';

/**
 * Grants one device's memory to models, and keeps their claims in its ledger. The states of a model:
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
 */

export interface ModelMemoryEvents {
  /** There is enough memory: the load may start on these GPUs, or on the CPU if the list is empty. */
  load(model: string, gpus: readonly number[], grant: Omit<MemoryGrant, 'debit'>): void;
  /** Asks the model's pool to unload it. The pool replies with `keeps` if the model is busy, or else the state `unloaded` follows. */
  askToGo(model: string, to?: MemoryClaimant): void;
  /** The load for which the model was asked to go is no longer wanted. */
  mayStay?(model: string): void;
  /** With a `hold`, which says what occupies the memory, the load may fit later. */
  refuse(model: string, reason: string, hold?: MemoryObstacle): void;
  waits?(model: string, reason: string, hold: MemoryObstacle): void;
}

interface Wanted extends LoadNeed, Urgency {
  reported?: string;
}

interface Resident {
  debit: Debit;
  /** The debit with the overhead of the model's process, as it is in the ledger. */
  claim?: ResourceClaim;
  readonly grant: Omit<MemoryGrant, 'debit'>;
  state: 'loading' | 'ready' | 'yielding' | 'leaving';
  /** The number of running generations. */
  busy: number;
  /** The order of last use: greater is more recent. */
  used: number;
  /** The pool refused to unload the model, and its use has not changed since. */
  stays: boolean;
  /** The load has finished. Earlier readings are assumed not to include the model, whose download may take minutes. */
  isLoaded: boolean;
  terms?: EvictionTerms;
  askedFor?: MemoryClaimant | undefined;
}

/** A request that waits for the memory of shards. */
interface ShardWait {
  readonly since: number;
  readonly until: number;
  readonly fits: (free: readonly number[]) => boolean;
}

/** Limits the models that a device can report, because it could invent any number of names. */
const MAX_RESIDENT_MODELS = 1_024;
/** Batch inference does not take memory that jobs had, or asked for, this recently: the next shard would evict the model again. */
const BETWEEN_SHARDS_MS = 30_000;
/** During a load and for this long after it, readings may show the memory of models as that of other programs. */
const UNSETTLED_MS = 10_000;

export class ModelMemory {
  readonly #ledger: MachineLedger;
  readonly #pools: readonly MemoryPool[];
  readonly #events: ModelMemoryEvents;
  readonly #held = new Map<string, Resident>();
  /** The pending loads, in order of arrival. */
  readonly #wanted = new Map<string, Wanted>();
  readonly #shardWaits = new Map<string, ShardWait>();
  /** By GPU; null for the main memory. */
  readonly #foreign: ReadonlyMap<number | null, ForeignUse>;
  readonly #now: () => number;
  /** The memory of shards at the last call of `shardsChanged`, and at its last peak. */
  #lastJobs: Debit = [];
  #recentJobs = { debit: this.#lastJobs, at: -Infinity };
  #loadedAt = -Infinity;
  #uses = 0;
  #limitBytes = Infinity;

  /** @param now monotonic, ms */
  constructor(ledger: MachineLedger, pools: readonly MemoryPool[], events: ModelMemoryEvents, now: () => number) {
    this.#now = now;
    this.#ledger = ledger;
    this.#foreign = new Map([null, ...ledger.gpus.keys()].map((gpu) => [gpu, new ForeignUse(useOf(ledger, gpu))]));
    this.#pools = pools;
    this.#events = events;
  }

  /** Bytes of one GPU that are charged to models, including models that are still loading. */
  onGpu(gpu: number): number {
    return (this.#ledger.gpus[gpu]?.modelsMiB ?? 0) * MIB;
  }

  /** The bytes of each pool that models, jobs and other programs leave for another model. */
  get free(): number[] {
    return this.#room([]);
  }

  /** Like `free`, after the eviction of all idle models and of those in `own`. */
  reclaimable(own: readonly string[], claimant?: MemoryClaimant): number[] {
    if (claimant === 'batch' && this.#wanted.size > 0) return this.#pools.map(() => 0);
    // A model without eviction terms has just been loaded, probably for a request.
    const isIdle = (held: Resident): boolean =>
      !held.stays && (held.terms ? !held.terms.fixed : claimant !== 'batch') && mayEvict(held, { claimant });
    const evictable = [...this.#held].filter(
      ([model, held]) => own.includes(model) || (held.state === 'ready' ? isIdle(held) : held.state !== 'loading'),
    );
    return this.#room(claimsOf(evictable), claimant);
  }

  /** The bytes of each pool that a load could have without these claims. */
  #room(gone: readonly ResourceClaim[], claimant?: MemoryClaimant, countsForeign = true): number[] {
    const ledger = ledgerWithout(this.#ledger, gone);
    return this.#pools.map(({ totalBytes, overheadBytes, gpu }, at) => {
      const use = useOf(ledger, gpu);
      use.shardsMiB = Math.max(use.shardsMiB, this.#keptForJobs(at, claimant) / MIB);
      use.foreignMiB = countsForeign ? (this.#foreign.get(gpu)?.mib ?? 0) : 0;
      return Math.max(0, freeMiB(use, totalBytes / MIB, gpu === null ? this.#limitBytes / MIB : Infinity) * MIB - overheadBytes);
    });
  }

  get #jobs(): Debit {
    return this.#pools.map(({ gpu }) => useOf(this.#ledger, gpu).shardsMiB * MIB);
  }

  #keptForJobs(at: number, claimant?: MemoryClaimant): number {
    if (claimant !== 'batch') return 0;
    const isRecent = this.#now() - this.#recentJobs.at < BETWEEN_SHARDS_MS;
    return Math.max(this.#lastJobs[at] ?? 0, isRecent ? (this.#recentJobs.debit[at] ?? 0) : 0);
  }

  /** The free memory once the residencies of the loaded models are over, and `without` these amounts, all jobs, or anything at all. */
  roomLater(claimant: MemoryClaimant | undefined, without: readonly ResourceClaim[] | 'jobs' | 'anything' = []): number[] {
    const all = [...this.#held];
    const isSettled = this.#now() - this.#loadedAt >= UNSETTLED_MS && all.every(([, { isLoaded }]) => isLoaded);
    const models = claimsOf(all.filter(([, { terms }]) => without === 'anything' || terms?.fixed === undefined));
    if (typeof without === 'string') return this.#room([...models, ...this.#ledger.shards], undefined, isSettled);
    return this.#room([...models, ...without], claimant, isSettled);
  }

  /** Asks placement to make room among the shards, until the model's load is decided or `forMs` have passed. */
  awaitShards(model: string, fits: ShardWait['fits'], forMs = Infinity): void {
    const now = this.#now();
    this.#shardWaits.set(model, { since: this.#shardWaits.get(model)?.since ?? now, until: now + forMs, fits });
    this.#account();
  }

  /** Sets the most main memory that models and jobs may have together. The agent itself unloads the models that exceed it. */
  limit(bytes: number): void {
    if (bytes === this.#limitBytes) return;
    this.#limitBytes = bytes;
    this.#changed();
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

  setEvictionTerms(model: string, terms: EvictionTerms): void {
    const held = this.#held.get(model);
    if (held === undefined) return;
    held.terms = terms;
    this.#debit(model, held, held.debit);
    this.#changed();
  }

  /** Evicts the models that keep a shard from this claim, as far as they give way to jobs. */
  freeForJob(claim: ResourceClaim): void {
    const needs = this.#pools.map(({ gpu }) => partOf(claim, gpu) * MIB);
    const most = this.#room(this.#ledger.models.filter(({ model }) => model?.givesWayToJobs));
    this.#recentJobs = { debit: needs.map((bytes, at) => bytes + (this.#jobs[at] ?? 0)), at: this.#now() };
    this.#changed();
    const fits: LoadChoice = (free) =>
      free.every((bytes, at) => bytes >= Math.min(needs[at] ?? 0, most[at] ?? 0)) ? { debit: needs } : null;
    this.#makesRoom(fits, { claimant: 'job', waits: true });
  }

  /** Whether generations of the model are running. */
  isBusy(model: string): boolean {
    return (this.#held.get(model)?.busy ?? 0) > 0;
  }

  /** The model's pool refused to unload the model, which is busy. */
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
    const wasWanted = this.#endWait(model);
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
      if (held?.claim !== undefined) removeClaim(this.#ledger, held.claim);
      this.#held.delete(model);
      const again = this.#wanted.has(model);
      this.#changed();
      return !again;
    }
    if (state === 'ready') {
      if (held === undefined && this.#held.size >= MAX_RESIDENT_MODELS) return true;
      const debit = this.#corrected(held?.debit, bytes, gpus, cpuBytes);
      // A model that was not requested was loaded for an earlier session.
      if (held === undefined) {
        const found: Resident = { debit, grant: {}, state: 'ready', busy: 0, used: 0, stays: false, isLoaded: true };
        this.#debit(model, found, debit);
        for (const { gpu } of this.#pools) {
          const use = useOf(this.#ledger, gpu);
          use.foreignMiB = Math.max(0, use.foreignMiB - partOf(found.claim, gpu));
        }
      } else {
        if (!held.isLoaded) this.#loadedAt = this.#now();
        held.isLoaded = true;
        if (held.state === 'loading') held.state = 'ready';
        this.#debit(model, held, debit);
      }
      this.#changed();
    } else if (held !== undefined && bytes > sum(held.debit)) {
      this.#debit(model, held, this.#corrected(held.debit, bytes, gpus));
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

  shardsChanged(): void {
    const jobs = this.#jobs;
    const less = this.#lastJobs.some((bytes, at) => (jobs[at] ?? 0) < bytes);
    const isPeak = this.#lastJobs.every((bytes, at) => bytes >= this.#keptForJobs(at, 'batch'));
    if (less && isPeak) this.#recentJobs = { debit: this.#lastJobs, at: this.#now() };
    this.#lastJobs = jobs;
    if (less) this.#changed();
    else this.#account();
  }

  /** The bytes that all programs use, or null where the agent cannot measure them. A shard counts as using its whole claim. */
  reading(mainBytes: number | null, gpuBytes: readonly (number | null)[]): void {
    this.#account();
    let hasMoreRoom = false;
    for (const [gpu, foreign] of this.#foreign) {
      const before = foreign.mib;
      const bytes = gpu === null ? mainBytes : (gpuBytes[gpu] ?? null);
      // The main-memory reading is current, so shards are subtracted here. GPU readings lag, so `ForeignUse` subtracts them.
      foreign.read(bytes === null ? null : bytes / MIB - (gpu === null ? this.#ledger.main.shardsMiB : 0), this.#now());
      hasMoreRoom ||= foreign.mib < before;
    }
    if (hasMoreRoom || this.#wanted.size > 0) this.#changed();
  }

  /** Updates the derived figures. Call it after every change. */
  #account(): void {
    const now = this.#now();
    for (const [gpu, foreign] of this.#foreign) {
      let mib = gpu === null ? 0 : useOf(this.#ledger, gpu).shardsMiB;
      for (const { claim, isLoaded } of this.#held.values()) if (isLoaded) mib += partOf(claim, gpu);
      foreign.ours(mib, now);
    }
    for (const [model, { until }] of this.#shardWaits) if (until <= now) this.#shardWaits.delete(model);
    const [first] = this.#shardWaits.values();
    this.#ledger.awaited = first && { since: first.since, fitsWithout: (amounts) => first.fits(this.roomLater('request', amounts)) };
  }

  /** Returns whether the load was pending. */
  #endWait(model: string): boolean {
    if (this.#shardWaits.delete(model)) this.#account();
    return this.#wanted.delete(model);
  }

  /** Adds or replaces the model's claim. */
  #debit(model: string, held: Resident, debit: Debit): void {
    const { claim, terms } = held;
    const parts = this.#pools.map(({ gpu, overheadBytes }, at) => ({ gpu, mib: debit[at] ? (debit[at] + overheadBytes) / MIB : 0 }));
    if (claim !== undefined) removeClaim(this.#ledger, claim);
    held.debit = debit;
    held.claim = addClaim(this.#ledger, {
      cores: 0,
      diskMiB: 0,
      memoryMiB: parts.find(({ gpu }) => gpu === null)?.mib ?? 0,
      gpus: parts.flatMap(({ gpu, mib }) => (gpu === null ? [] : { index: gpu, memoryMiB: mib })),
      model: { words: holderName(model, terms), givesWayToJobs: terms?.givesWayTo.includes('job') === true },
    });
    this.#held.set(model, held);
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
      // An event has ended this wait meanwhile, or the model is still unloading.
      if (this.#wanted.get(model) !== need || this.#held.has(model)) continue;
      const room = next === undefined ? this.#roomFor(need) : null;
      if (room === 'is being made' && need.waits !== true) return;
      if (room === null || room === 'is being made') {
        this.#defer(model, need, next);
        if (room !== null) next = model;
        continue;
      }
      this.#endWait(model);
      const { debit, ...grant } = room;
      this.#debit(model, { debit, grant, state: 'loading', busy: 0, used: ++this.#uses, stays: false, isLoaded: false }, debit);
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
    const fits = (free: readonly number[]): boolean => this.#choices(need).some((choice) => choice(free) !== null);
    const hold = fits(this.roomLater(claimant)) ? 'turn' : fits(this.roomLater(claimant, 'anything')) ? 'other' : undefined;
    const reason = this.#shortage(need) + (next === undefined ? '' : `; ${holderName(next)} is loaded first`);
    if (!waits || hold === undefined) {
      this.#endWait(model);
      return this.#events.refuse(model, reason, hold);
    }
    if (claimant === 'request' && hold === 'other' && fits(this.roomLater(claimant, 'jobs'))) this.awaitShards(model, fits);
    if (need.reported !== hold + reason) this.#events.waits?.(model, reason, hold);
    need.reported = hold + reason;
  }

  #choices(need: LoadNeed): LoadChoice[] {
    const mayHaveMore = this.#pools.map(({ gpu }) => useOf(this.#ledger, gpu).shardsMiB > 0 || this.#foreign.get(gpu)?.isInDoubt);
    return loadChoicesOf(need, this.#pools, (at) => mayHaveMore[at] === true);
  }

  #roomFor(need: Wanted): MemoryGrant | 'is being made' | null {
    const free = this.#room([], need.claimant);
    let getsGpus = false;
    for (const choice of this.#choices(need)) {
      const later = need.claimant === undefined ? null : choice(this.roomLater(need.claimant));
      const isOnGpus = later !== null && later.gpuBytes === undefined && this.#gpusOf(later.debit).length > 0;
      // Waiting for a residency on the GPUs is quicker than computing on the CPU.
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
    const going = [...this.#held].filter(([, { state }]) => state === 'leaving' || state === 'yielding');
    const candidates = [...this.#held].filter(([, held]) => held.state === 'ready' && !held.stays && mayEvict(held, urgency));
    candidates.sort(([, a], [, b]) => a.busy - b.busy || a.used - b.used);
    const evicted = mustLeave(candidates, (gone) => choice(this.#room(claimsOf([...going, ...gone]), urgency.claimant)) !== null);
    for (const [model, held] of evicted ?? []) {
      held.state = 'yielding';
      held.askedFor = urgency.claimant;
      this.#events.askToGo(model, urgency.claimant);
    }
    return evicted !== null;
  }

  holders(claimant?: MemoryClaimant): Holders {
    return [
      ...Array.from(this.#held, ([model, { debit, terms }]) => [holderName(model, terms), sum(debit)] as const),
      ['jobs', sum(this.#jobs.map((bytes, at) => Math.max(bytes, this.#keptForJobs(at, claimant))))],
      ['other programs', sum(this.#pools.map(({ gpu }) => (this.#foreign.get(gpu)?.mib ?? 0) * MIB))],
    ];
  }

  #shortage(need: Wanted): string {
    const holders = this.holders(need.claimant);
    const { bytes: needsBytes } = need.fewer?.at(-1) ?? need;
    return shortageText({ needsBytes, holders, pools: this.#pools, free: this.free, limitBytes: this.#limitBytes });
  }
}

/** The terms may be a second old, so the model's pool has the last word. Only a load that has no other machine interrupts work. */
function mayEvict({ busy, terms }: Resident, { claimant = 'request', waits = false }: Urgency): boolean {
  if (busy === 0 && (claimant === 'request' || terms === undefined)) return true;
  return (busy === 0 || waits) && terms?.givesWayTo.includes(claimant) === true;
}

function claimsOf(models: readonly (readonly [string, Resident])[]): ResourceClaim[] {
  return models.flatMap(([, { claim }]) => claim ?? []);
}

/** The MiB of a claim on one GPU, or with null in the main memory. */
function partOf(claim: ResourceClaim | undefined, gpu: number | null): number {
  return (gpu === null ? claim : claim?.gpus.find(({ index }) => index === gpu))?.memoryMiB ?? 0;
}

function sum(debit: Debit): number {
  return debit.reduce((all, bytes) => all + bytes, 0);
}
