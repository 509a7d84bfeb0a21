import type { Capabilities, FromAgent } from '#contract/agent/agent-link.ts';

/**
 * The memories of one machine that models can lie in: that of each GPU which computes models, and the machine's own. A machine
 * without such a GPU is the case of one pool.
 */
export interface MemoryPool {
  readonly totalBytes: number;
  /** Its place in `capabilities.gpus`; null: the machine's own memory. */
  readonly gpu: number | null;
  /** A model's layers are split only over pools that one engine computes. */
  readonly engine: string;
  /** What each process that computes there takes beside its model. */
  readonly overheadBytes: number;
}

/** What drivers keep on a GPU for each process: 0.3 to 0.5 GiB are reported of CUDA. The ledger's readings tell the truth later. */
const DRIVER_BYTES = 512 * 1024 ** 2;

/** What a model takes. */
export interface ModelNeed {
  readonly bytes: number;
  /** Parts that cannot be split further. */
  readonly layers?: number | undefined;
}

/** Bytes that each pool gives, in the order of the pools. */
export type Debit = readonly number[];

/** Low enough that a model with an unknown layer count is not assumed to be easier to split than it is. */
export const USUAL_LAYERS = 24;

export function poolsOf({ gpus, memoryBytes }: Pick<Capabilities, 'gpus' | 'memoryBytes'>): MemoryPool[] {
  const own = gpus.flatMap(({ engine, unified, memoryBytes: totalBytes }, gpu) =>
    engine === undefined || unified === true ? [] : [{ totalBytes, gpu, engine, overheadBytes: DRIVER_BYTES }],
  );
  return [...own, { totalBytes: memoryBytes, gpu: null, engine: 'processor', overheadBytes: 0 }];
}

/** Places of the pools that a model may be split over, those of GPUs first, the larger sum first. */
export function groupsOf(pools: readonly MemoryPool[]): number[][] {
  const groups = new Map<string, number[]>();
  for (const [at, { engine }] of pools.entries()) groups.set(engine, [...(groups.get(engine) ?? []), at]);
  const sizeOf = (group: readonly number[]): number => group.reduce((sum, at) => sum + (pools[at]?.totalBytes ?? 0), 0);
  const isOfGpus = (group: readonly number[]): boolean => group.some((at) => pools[at]?.gpu !== null);
  return [...groups.values()].sort((a, b) => Number(isOfGpus(b)) - Number(isOfGpus(a)) || sizeOf(b) - sizeOf(a));
}

/** What the GPUs that can hold one model together have for it; 0 without any. */
export function gpuBytesOf(pools: readonly MemoryPool[]): number {
  const [most = []] = groupsOf(pools);
  const gpus = most.flatMap((at) => pools[at] ?? []).filter(({ gpu }) => gpu !== null);
  return gpus.reduce((sum, { totalBytes, overheadBytes }) => sum + Math.max(0, totalBytes - overheadBytes), 0);
}

/**
 * Where in a group a model goes: into the pool with the least room that is enough, so that large room stays whole; else over as few
 * pools as can hold it. Null when there is no room.
 * @param mayHaveMore whether the engine may find more free in a pool: it cuts elsewhere then, so each part needs a layer to spare
 */
export function placeModel(
  need: ModelNeed,
  free: readonly number[],
  group: readonly number[],
  mayHaveMore: (at: number) => boolean = () => false,
): Debit | null {
  const room = (at: number): number => free[at] ?? 0;
  const debit = (of: ReadonlyMap<number, number>): Debit => free.map((_, at) => of.get(at) ?? 0);
  const [tightest] = group.filter((at) => room(at) >= need.bytes).sort((a, b) => room(a) - room(b));
  if (tightest !== undefined) return debit(new Map([[tightest, need.bytes]]));
  const byRoom = group.toSorted((a, b) => room(b) - room(a));
  for (let count = 2; count <= byRoom.length; count++) {
    const chosen = byRoom.slice(0, count).sort((a, b) => a - b);
    if (chosen.some(mayHaveMore) && !sparesLayer(need, chosen.map(room))) continue;
    const parts = splitByLayers(need, chosen.map(room));
    if (parts.every((bytes, i) => bytes <= room(chosen[i] ?? -1))) return debit(new Map(chosen.map((at, i) => [at, parts[i] ?? 0])));
  }
  return null;
}

function sparesLayer({ bytes, layers = USUAL_LAYERS }: ModelNeed, free: readonly number[]): boolean {
  const all = free.reduce((sum, part) => sum + part, 0);
  return free.every((part) => part - (bytes * part) / all >= bytes / (layers + 1));
}

/**
 * Bytes of a model on each of several GPUs. As llama.cpp does it: whole layers, one GPU after the other, in proportion of the memory that
 * is free (`load_tensors` in src/llama-model.cpp); the output counts as a layer.
 */
export function splitByLayers({ bytes, layers = USUAL_LAYERS }: ModelNeed, free: readonly number[]): number[] {
  const all = free.reduce((sum, part) => sum + part, 0);
  const parts = layers + 1;
  const counts = free.map(() => 0);
  let at = 0;
  let filled = free[0] ?? 0;
  for (let layer = 0; layer < parts; layer++) {
    while (at < free.length - 1 && layer / parts >= filled / all) filled += free[++at] ?? 0;
    counts[at] = (counts[at] ?? 0) + 1;
  }
  return counts.map((count) => Math.ceil((bytes * count) / parts));
}

/** Free bytes of each pool as the machine reports them, counting all users; null where the agent cannot measure them. */
export function freeInPools(
  pools: readonly MemoryPool[],
  { memoryFreeBytes, vitals }: Pick<Extract<FromAgent, { type: 'beat' }>, 'memoryFreeBytes' | 'vitals'>,
): (number | null)[] {
  return pools.map(({ gpu, totalBytes }) => {
    // An agent that could not read it says 0.
    if (gpu === null) return memoryFreeBytes === 0 ? null : memoryFreeBytes;
    const used = vitals?.gpuUsedBytes[gpu] ?? null;
    return used === null ? null : Math.max(0, totalBytes - used);
  });
}
