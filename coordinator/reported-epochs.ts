import type { Services } from '#actors/services.ts';
import type { Cluster } from '#runtime/cluster/cluster.ts';
import type { Log } from '#runtime/observe/log.ts';

/** Epochs are times. This one is in the year 10889, and leaves room for all later takeovers. */
const MAX_EPOCH = 2 ** 48;

/**
 * After a wrong clock and a restore, agents may know higher epochs than the database, and refuse all work of those partitions. Each device
 * can raise a partition's epoch only once in a coordinator's lifetime, because that restarts the partition's actors.
 */
export function followReportedEpochs(cluster: Pick<Cluster, 'epochs' | 'raiseEpoch'>, log: Log): NonNullable<Services['onHigherEpoch']> {
  const followed = new Set<string>();
  return (device, partition, epoch) => {
    const key = `${device} ${partition}`;
    if (epoch <= (cluster.epochs.get(partition) ?? Infinity) || epoch > MAX_EPOCH || followed.has(key)) return;
    followed.add(key);
    log.info({ device, partition, epoch }, 'an agent knows a higher epoch than this coordinator; the partition is claimed above it');
    cluster.raiseEpoch(partition, epoch);
  };
}
