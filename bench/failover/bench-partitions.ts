/** The number of partitions in the cluster that `failover` starts, the same as in a real grid. */
export const BENCH_PARTITIONS = 256;
