/** The size of a benchmark's job that the README's chart shows. After changing one, save a new run of its benchmark. */
export interface ChartedJob {
  readonly shards: number;
  readonly shardSeconds: number;
  /** Of all agents together. */
  readonly slots: number;
}

export const BUSY_JOB: ChartedJob = { shards: 120, shardSeconds: 1, slots: 2 };
export const LINK_JOB: ChartedJob = { shards: 100, shardSeconds: 1, slots: 64 };
/** The speed of the client's link in LINK_JOB, each way. */
export const LINK_BYTES_PER_SECOND = 5e6;
export const FLEET_JOB: ChartedJob = { shards: 10_000, shardSeconds: 2, slots: 256 };
