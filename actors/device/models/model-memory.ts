import {
  addClaim,
  type ResourceClaim,
  freeMiB,
  ledgerWithout,
  type MachineLedger,
  removeClaim,
  useOf,
  modelsGivingWay,
  serversOf,
} from '#actors/services/scheduling/machine-ledger.ts';
import type { MemoryClaimant, MemoryObstacle, Holders, EvictionTerms, Urgency } from '#actors/services/scheduling/memory-rule.ts';
import { mustLeave } from '#actors/services/scheduling/must-leave.ts';
import { MIB } from '#contract/primitives.ts';

import { ForeignUse } from './foreign-use.ts';
import { type MemoryGrant, type LoadChoice, loadChoicesOf, type LoadNeed, withLargeBatch } from './load-choices.ts';
import type { BytesByPool, MemoryPool } from './memory-pools.ts';
import { claimsOf, mayEvict, type Resident } from './resident-model.ts';
import { holderName, shortageText } from './shortage-text.ts';

/**
 * Grants one device's memory to models, and keeps their claims in its ledger. The states of a model:
 *
 *   wanted ──fits──▶ loading ──▶ ready ──eviction requested──▶ yielding ──▶ leaving ──▶ (gone)
 *      │                           ▲                              │
 *      │ waits for evictions       └──────── it is busy ──────────┘
 *      └── no eviction can make it fit ──▶ refused, unless it `waits` for memory that the grid holds
 *
 * A model is charged an estimate when its load starts, and the engine's figure once it is ready. If it does not fit, idle models
 * are evicted, the least recently used first; only a model's pool knows whether it is idle. A load that waits also evicts the busy
 * models that give way to it (memory-rule.ts). Nothing is evicted unless that frees enough
 * memory. A model gets the first of its choices (load-choices.ts) that fits now or after the evictions. The engine splits a model over
 * GPUs by their free memory at the time of the load, so no other model loads on them meanwhile.
 */

export interface ModelMemoryEvents {
  /** There is enough memory: the load may start on these GPUs, or on the CPU if the list is empty. */
  load(model: string, gpus: readonly number[], grant: Omit<MemoryGrant, 'bytesByPool'>): void;
  /** Asks the model's pool to unload it for the claimant. Either `evictionRefused` or the state `unloaded` follows. */
  requestEviction(model: string, claimant?: MemoryClaimant): void;
  /** The load for which the model's eviction was requested is no longer wanted. */
  mayStay?(model: string): void;
  /** With an `obstacle`, which says what occupies the memory, the load may fit later. */
  refuse(model: string, reason: string, obstacle?: MemoryObstacle): void;
  waits?(model: string, reason: string, obstacle: MemoryObstacle): void;
}

interface PendingLoad extends LoadNeed, Urgency {
  reported?: string;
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
  readonly #residents = new Map<string, Resident>();
  /** The pending loads, in order of arrival. */
  readonly #wanted = new Map<string, PendingLoad>();
  readonly #shardWaits = new Map<string, ShardWait>();
  /** By GPU; null for the main memory. */
  readonly #otherPrograms: ReadonlyMap<number | null, ForeignUse>;
  readonly #now: () => number;
  /** The memory of shards at the last call of `shardsChanged`, and at its last peak. */
  #lastJobBytes: BytesByPool = [];
  #recentJobs = { bytesByPool: this.#lastJobBytes, at: -Infinity };
  #loadedAt = -Infinity;
  #uses = 0;
  #limitBytes = Infinity;

  /** @param now monotonic, ms */
  constructor(ledger: MachineLedger, pools: readonly MemoryPool[], events: ModelMemoryEvents, now: () => number) {
    this.#now = now;
    this.#ledger = ledger;
    this.#otherPrograms = new Map([null, ...ledger.gpus.keys()].map((gpu) => [gpu, new ForeignUse(useOf(ledger, gpu))]));
    this.#pools = pools;
    this.#events = events;
  }

  /** Bytes of one GPU that are charged to models, including models that are still loading. */
  onGpu(gpu: number): number {
    return (this.#ledger.gpus[gpu]?.modelsMiB ?? 0) * MIB;
  }

  /** The bytes of each pool that models, jobs and other programs leave for another model. */
  get free(): number[] {
    return this.#freeWithout([]);
  }

  /** Like `free`, after the eviction of all idle models and of those in `own`. */
  reclaimable(own: readonly string[], claimant?: MemoryClaimant): number[] {
    if (claimant === 'batch' && this.#wanted.size > 0) return this.#pools.map(() => 0);
    // A model without eviction terms has just been loaded, probably for a request.
    const isIdle = (resident: Resident): boolean =>
      !resident.hasRefusedEviction && (resident.terms ? !resident.terms.fixed : claimant !== 'batch') && mayEvict(resident, { claimant });
    const evictable = [...this.#residents].filter(
      ([model, resident]) => own.includes(model) || (resident.state === 'ready' ? isIdle(resident) : resident.state !== 'loading'),
    );
    return this.#freeWithout(claimsOf(evictable), claimant);
  }

  /** The bytes of each pool that a load could have without these claims. */
  #freeWithout(gone: readonly ResourceClaim[], claimant?: MemoryClaimant, countsForeign = true): number[] {
    const ledger = ledgerWithout(this.#ledger, [...new Set([...gone, ...serversOf(this.#ledger, gone)])]);
    return this.#pools.map(({ totalBytes, overheadBytes, gpu }, at) => {
      const use = useOf(ledger, gpu);
      use.shardsMiB = Math.max(use.shardsMiB, this.#keptForJobs(at, claimant) / MIB);
      use.foreignMiB = countsForeign ? (this.#otherPrograms.get(gpu)?.mib ?? 0) : 0;
      return Math.max(0, freeMiB(use, totalBytes / MIB, gpu === null ? this.#limitBytes / MIB : Infinity) * MIB - overheadBytes);
    });
  }

  get #jobBytes(): BytesByPool {
    return this.#pools.map(({ gpu }) => useOf(this.#ledger, gpu).shardsMiB * MIB);
  }

  #keptForJobs(at: number, claimant?: MemoryClaimant): number {
    if (claimant !== 'batch') return 0;
    const isRecent = this.#now() - this.#recentJobs.at < BETWEEN_SHARDS_MS;
    return Math.max(this.#lastJobBytes[at] ?? 0, isRecent ? (this.#recentJobs.bytesByPool[at] ?? 0) : 0);
  }

  /** The free memory once the residencies of the loaded models are over, and `without` these amounts, all jobs, or anything at all. */
  freeAfterResidencies(claimant: MemoryClaimant | undefined, without: readonly ResourceClaim[] | 'jobs' | 'anything' = []): number[] {
    const all = [...this.#residents];
    const isSettled = this.#now() - this.#loadedAt >= UNSETTLED_MS && all.every(([, { isLoaded }]) => isLoaded);
    const models = claimsOf(all.filter(([, { terms }]) => without === 'anything' || terms?.fixed === undefined));
    if (typeof without === 'string') return this.#freeWithout([...models, ...this.#ledger.shards], undefined, isSettled);
    return this.#freeWithout([...models, ...without], claimant, isSettled);
  }

  /** Asks placement to make room among the shards, until the model's load is decided or `forMs` have passed. */
  awaitShards(model: string, fits: ShardWait['fits'], forMs = Infinity): void {
    const now = this.#now();
    this.#shardWaits.set(model, { since: this.#shardWaits.get(model)?.since ?? now, until: now + forMs, fits });
    this.#updateDerived();
  }

  /** Sets the most main memory that models and jobs may have together. The agent itself unloads the models that exceed it. */
  limit(bytes: number): void {
    if (bytes === this.#limitBytes) return;
    this.#limitBytes = bytes;
    this.#changed();
  }

  /** Requests a load. A repeated request for a pending model keeps its place. */
  want(model: string, need: LoadNeed & Urgency): void {
    const resident = this.#residents.get(model);
    // The model is already accounted for. The device replies with its state.
    if (resident !== undefined && resident.state !== 'leaving')
      return this.#events.load(model, this.#gpusOf(resident.bytesByPool), resident.grant);
    this.#wanted.set(model, { ...need });
    if (need.waits === true) this.#changed();
    else this.#decideLoads();
  }

  setEvictionTerms(model: string, terms: EvictionTerms): void {
    const resident = this.#residents.get(model);
    if (resident === undefined) return;
    resident.terms = terms;
    this.#setClaim(model, resident, resident.bytesByPool);
    this.#changed();
  }

  /** Evicts the models that keep a shard from this claim, as far as they give way to it. `servers` must leave in any case. */
  freeForJob(claim: ResourceClaim, claimant: MemoryClaimant = 'job', servers: readonly string[] = []): void {
    for (const [model, resident] of this.#residents)
      if (servers.includes(model) && resident.state === 'ready') this.#evict(model, resident, claimant, 'job');
    const needs = this.#pools.map(({ gpu }) => partOf(claim, gpu) * MIB);
    const most = this.#freeWithout(modelsGivingWay(this.#ledger, claimant));
    this.#recentJobs = { bytesByPool: needs.map((bytes, at) => bytes + (this.#jobBytes[at] ?? 0)), at: this.#now() };
    this.#changed();
    const fits: LoadChoice = (free) =>
      free.every((bytes, at) => bytes >= Math.min(needs[at] ?? 0, most[at] ?? 0)) ? { bytesByPool: needs } : null;
    this.#tryEvictFor(fits, { claimant, waits: true }, 'job');
  }

  /** Whether generations of the model are running. */
  isBusy(model: string): boolean {
    return (this.#residents.get(model)?.busy ?? 0) > 0;
  }

  /** The model's pool refused to unload the model, which is busy. */
  evictionRefused(model: string): void {
    const resident = this.#residents.get(model);
    if (resident?.state !== 'yielding') return;
    resident.state = 'ready';
    resident.hasRefusedEviction = true;
    this.#decideLoads();
  }

  /**
   * Marks the model as unloading; its bytes stay claimed until the agent has freed them. Returns false if its load had not started, and
   * cancels that load.
   */
  markUnloading(model: string): boolean {
    // The model may have been requested again while it was unloading.
    const wasWanted = this.#endWait(model);
    const resident = this.#residents.get(model);
    if (resident !== undefined) resident.state = 'leaving';
    if (wasWanted) this.#changed();
    return resident !== undefined || !wasWanted;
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
    const resident = this.#residents.get(model);
    if (state === 'unloaded' || state === 'failed') {
      if (resident?.claim !== undefined) removeClaim(this.#ledger, resident.claim);
      this.#residents.delete(model);
      const again = this.#wanted.has(model);
      this.#changed();
      return !again;
    }
    if (state === 'ready') {
      if (resident === undefined && this.#residents.size >= MAX_RESIDENT_MODELS) return true;
      const bytesByPool = this.#distributeMeasured(resident?.bytesByPool, bytes, gpus, cpuBytes);
      // A model that was not requested was loaded for an earlier session.
      if (resident === undefined) {
        const found: Resident = { bytesByPool, grant: {}, state: 'ready', busy: 0, used: 0, hasRefusedEviction: false, isLoaded: true };
        this.#setClaim(model, found, bytesByPool);
        for (const { gpu } of this.#pools) {
          const use = useOf(this.#ledger, gpu);
          use.foreignMiB = Math.max(0, use.foreignMiB - partOf(found.claim, gpu));
        }
      } else {
        if (!resident.isLoaded) this.#loadedAt = this.#now();
        resident.isLoaded = true;
        if (resident.state === 'loading') resident.state = 'ready';
        this.#setClaim(model, resident, bytesByPool);
      }
      this.#changed();
    } else if (resident !== undefined && bytes > sum(resident.bytesByPool)) {
      this.#setClaim(model, resident, this.#distributeMeasured(resident.bytesByPool, bytes, gpus));
    }
    return true;
  }

  /** Counts a generation of the model that starts (1) or ends (-1). */
  use(model: string, delta: 1 | -1): void {
    const resident = this.#residents.get(model);
    if (resident === undefined) return;
    resident.busy = Math.max(0, resident.busy + delta);
    resident.used = ++this.#uses;
    if (delta < 0) this.#changed();
  }

  shardsChanged(): void {
    const jobs = this.#jobBytes;
    const hasShrunk = this.#lastJobBytes.some((bytes, at) => (jobs[at] ?? 0) < bytes);
    const isPeak = this.#lastJobBytes.every((bytes, at) => bytes >= this.#keptForJobs(at, 'batch'));
    if (hasShrunk && isPeak) this.#recentJobs = { bytesByPool: this.#lastJobBytes, at: this.#now() };
    this.#lastJobBytes = jobs;
    if (hasShrunk) this.#changed();
    else this.#updateDerived();
  }

  /** The bytes that all programs use, or null where the agent cannot measure them. A shard counts as using its whole claim. */
  recordMeasuredUse(mainBytes: number | null, gpuBytes: readonly (number | null)[]): void {
    this.#updateDerived();
    let hasMoreRoom = false;
    for (const [gpu, foreign] of this.#otherPrograms) {
      const before = foreign.mib;
      const bytes = gpu === null ? mainBytes : (gpuBytes[gpu] ?? null);
      // The main-memory reading is current, so shards are subtracted here. GPU readings lag, so `ForeignUse` subtracts them.
      foreign.read(bytes === null ? null : bytes / MIB - (gpu === null ? this.#ledger.main.shardsMiB : 0), this.#now());
      hasMoreRoom ||= foreign.mib < before;
    }
    if (hasMoreRoom || this.#wanted.size > 0) this.#changed();
  }

  /** Updates the derived figures. Call it after every change. */
  #updateDerived(): void {
    const now = this.#now();
    for (const [gpu, foreign] of this.#otherPrograms) {
      let mib = gpu === null ? this.#ledger.savedMiB : useOf(this.#ledger, gpu).shardsMiB;
      for (const { claim, isLoaded } of this.#residents.values()) if (isLoaded) mib += partOf(claim, gpu);
      foreign.setGridShare(mib, now);
    }
    for (const [model, { until }] of this.#shardWaits) if (until <= now) this.#shardWaits.delete(model);
    const [first] = this.#shardWaits.values();
    this.#ledger.awaited = first && {
      since: first.since,
      fitsWithout: (amounts) => first.fits(this.freeAfterResidencies('request', amounts)),
    };
  }

  /** Returns whether the load was pending. */
  #endWait(model: string): boolean {
    if (this.#shardWaits.delete(model)) this.#updateDerived();
    return this.#wanted.delete(model);
  }

  /** Adds or replaces the model's claim. */
  #setClaim(model: string, resident: Resident, bytesByPool: BytesByPool): void {
    const { claim, terms } = resident;
    const parts = this.#pools.map(({ gpu, overheadBytes }, at) => ({
      gpu,
      mib: bytesByPool[at] ? (bytesByPool[at] + overheadBytes) / MIB : 0,
    }));
    if (claim !== undefined) removeClaim(this.#ledger, claim);
    resident.bytesByPool = bytesByPool;
    resident.claim = addClaim(this.#ledger, {
      cores: 0,
      diskMiB: 0,
      memoryMiB: parts.find(({ gpu }) => gpu === null)?.mib ?? 0,
      gpus: parts.flatMap(({ gpu, mib }) => (gpu === null ? [] : { index: gpu, memoryMiB: mib })),
      model: { name: model, words: holderName(model, terms), givesWayTo: terms?.givesWayTo ?? [] },
    });
    this.#residents.set(model, resident);
  }

  #gpusOf(bytesByPool: BytesByPool): number[] {
    return this.#pools.flatMap(({ gpu }, at) => (gpu !== null && (bytesByPool[at] ?? 0) > 0 ? [gpu] : []));
  }

  /** Distributes the model's measured bytes over the GPUs that the device reported, or else in the proportions of the estimate. */
  #distributeMeasured(
    bytesByPool: BytesByPool | undefined,
    bytes: number,
    reported: readonly number[] | undefined,
    cpuBytes?: number,
  ): BytesByPool {
    // A GPU without dedicated memory uses main memory.
    const gpus = (reported ?? []).filter((gpu) => this.#pools.some((pool) => pool.gpu === gpu));
    const known = bytesByPool !== undefined && (reported === undefined || gpus.join() === this.#gpusOf(bytesByPool).join());
    const isUsed = (pool: MemoryPool): boolean => (pool.gpu === null ? gpus.length === 0 : gpus.includes(pool.gpu));
    const parts = known && sum(bytesByPool) > 0 ? bytesByPool : this.#pools.map((pool) => (isUsed(pool) ? pool.totalBytes : 0));
    // For a model on GPUs, `bytes` is GPU memory only. The main-memory pool gets `cpuBytes`, and `bytes` is divided among the other pools.
    const mainMemory = this.#gpusOf(parts).length === 0 ? -1 : this.#pools.findIndex(({ gpu }) => gpu === null);
    const shared = Math.max(1, sum(parts) - (parts[mainMemory] ?? 0));
    return parts.map((part, at) => (at === mainMemory ? (cpuBytes ?? part) : Math.ceil((bytes * part) / shared)));
  }

  #changed(): void {
    for (const resident of this.#residents.values()) resident.hasRefusedEviction = false;
    this.#decideLoads();
    this.#updateDerived();
  }

  /** Grants or refuses what can be decided now: first come, first served, and batches last. */
  #decideLoads(): void {
    const isBatch = ([, { claimant }]: [string, PendingLoad]): number => Number(claimant === 'batch');
    // A later load must not take the memory that is being freed for an earlier one.
    let next: string | undefined;
    for (const [model, need] of [...this.#wanted].sort((a, b) => isBatch(a) - isBatch(b))) {
      // An event has ended this wait meanwhile, or the model is still unloading.
      if (this.#wanted.get(model) !== need || this.#residents.has(model)) continue;
      const room = next === undefined ? this.#roomFor(need) : null;
      if (room === 'is being made' && need.waits !== true) return;
      if (room === null || room === 'is being made') {
        this.#defer(model, need, next);
        if (room !== null) next = model;
        continue;
      }
      this.#endWait(model);
      const { bytesByPool, ...grant } = room;
      this.#setClaim(
        model,
        { bytesByPool, grant, state: 'loading', busy: 0, used: ++this.#uses, hasRefusedEviction: false, isLoaded: false },
        bytesByPool,
      );
      this.#events.load(model, this.#gpusOf(bytesByPool), grant);
    }
    for (const [model, resident] of next === undefined ? this.#residents : []) {
      if (resident.state !== 'yielding' || (resident.evictedFor ?? 'job') === 'job') continue;
      resident.state = 'ready';
      this.#events.mayStay?.(model);
    }
  }

  /** Refuses a load that does not fit now, or reports what it waits for: the end of residencies (`turn`), or `other` work. */
  #defer(model: string, need: PendingLoad, next: string | undefined): void {
    const { claimant, waits = false } = need;
    const fits = (free: readonly number[]): boolean => this.#choices(need).some((choice) => choice(free) !== null);
    const obstacle = fits(this.freeAfterResidencies(claimant))
      ? 'turn'
      : fits(this.freeAfterResidencies(claimant, 'anything'))
        ? 'other'
        : undefined;
    const reason = this.#shortage(need) + (next === undefined ? '' : `; ${holderName(next)} is loaded first`);
    if (!waits || obstacle === undefined) {
      this.#endWait(model);
      return this.#events.refuse(model, reason, obstacle);
    }
    if (claimant === 'request' && obstacle === 'other' && fits(this.freeAfterResidencies(claimant, 'jobs'))) this.awaitShards(model, fits);
    if (need.reported !== obstacle + reason) this.#events.waits?.(model, reason, obstacle);
    need.reported = obstacle + reason;
  }

  #choices(need: LoadNeed): LoadChoice[] {
    const mayHaveMore = this.#pools.map(({ gpu }) => useOf(this.#ledger, gpu).shardsMiB > 0 || this.#otherPrograms.get(gpu)?.isInDoubt);
    return loadChoicesOf(need, this.#pools, (at) => mayHaveMore[at] === true);
  }

  #roomFor(need: PendingLoad): MemoryGrant | 'is being made' | null {
    const free = this.#freeWithout([], need.claimant);
    let getsGpus = false;
    for (const choice of this.#choices(need)) {
      const later = need.claimant === undefined ? null : choice(this.freeAfterResidencies(need.claimant));
      const isOnGpus = later !== null && later.gpuBytes === undefined && this.#gpusOf(later.bytesByPool).length > 0;
      // Waiting for a residency on the GPUs is quicker than computing on the CPU.
      if (getsGpus && !isOnGpus) return null;
      getsGpus = isOnGpus;
      const grant = choice(free);
      if (grant !== null)
        return this.#overlapsSplitLoad(grant.bytesByPool) ? 'is being made' : withLargeBatch(grant, need, this.#pools, free);
      if (this.#tryEvictFor(choice, need)) return 'is being made';
    }
    return null;
  }

  /**
   * Whether this load would overlap another on a GPU while one of them is split. The engine splits by free memory, which the other load
   * changes.
   */
  #overlapsSplitLoad(bytesByPool: BytesByPool): boolean {
    const isSplit = (parts: BytesByPool): boolean => parts.filter((bytes) => bytes > 0).length > 1;
    return [...this.#residents.values()].some(
      (resident) =>
        resident.state === 'loading' &&
        (isSplit(bytesByPool) || isSplit(resident.bytesByPool)) &&
        resident.bytesByPool.some((bytes, at) => bytes > 0 && (bytesByPool[at] ?? 0) > 0),
    );
  }

  /** Evicts the models that give way, to make this choice fit. Returns false if evicting all of them would not be enough. */
  #tryEvictFor(choice: LoadChoice, urgency: Urgency, evictedFor = urgency.claimant): boolean {
    const going = [...this.#residents].filter(([, { state }]) => state === 'leaving' || state === 'yielding');
    const candidates = [...this.#residents].filter(
      ([, resident]) => resident.state === 'ready' && !resident.hasRefusedEviction && mayEvict(resident, urgency),
    );
    candidates.sort(([, a], [, b]) => a.busy - b.busy || a.used - b.used);
    const evicted = mustLeave(candidates, (gone) => choice(this.#freeWithout(claimsOf([...going, ...gone]), evictedFor)) !== null);
    for (const [model, resident] of evicted ?? []) this.#evict(model, resident, urgency.claimant, evictedFor);
    return evicted !== null;
  }

  #evict(model: string, resident: Resident, claimant: Urgency['claimant'], evictedFor: Urgency['claimant']): void {
    resident.state = 'yielding';
    resident.evictedFor = evictedFor;
    this.#events.requestEviction(model, claimant);
  }

  holders(claimant?: MemoryClaimant): Holders {
    return [
      ...Array.from(this.#residents, ([model, { bytesByPool, terms }]) => [holderName(model, terms), sum(bytesByPool)] as const),
      ['jobs', sum(this.#jobBytes.map((bytes, at) => Math.max(bytes, this.#keptForJobs(at, claimant))))],
      ['other programs', sum(this.#pools.map(({ gpu }) => (this.#otherPrograms.get(gpu)?.mib ?? 0) * MIB))],
    ];
  }

  #shortage(need: PendingLoad): string {
    const holders = this.holders(need.claimant);
    const { bytes: needsBytes } = need.fewer?.at(-1) ?? need;
    return shortageText({ needsBytes, holders, pools: this.#pools, free: this.free, limitBytes: this.#limitBytes });
  }
}

/** The MiB of a claim on one GPU, or with null in the main memory. */
function partOf(claim: ResourceClaim | undefined, gpu: number | null): number {
  return (gpu === null ? claim : claim?.gpus.find(({ index }) => index === gpu))?.memoryMiB ?? 0;
}

function sum(bytesByPool: BytesByPool): number {
  return bytesByPool.reduce((all, bytes) => all + bytes, 0);
}
