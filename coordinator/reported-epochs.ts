import type { Services } from '#actors/services.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { Cluster } from '#runtime/cluster/cluster.ts';
import type { Log } from '#runtime/observe/log.ts';

/**
 * Epochs are wall-clock times, and a reported one that is further ahead than this is ignored. The limit moves with the clock, so the epoch
 * just above an accepted one is soon within it too.
 */
const MAX_AHEAD_MS = 1_000 * 365 * 86_400_000;

/**
 * After a wrong clock and a restore, agents may know higher epochs than the database, and refuse all work of those partitions. Each device
 * can raise a partition's epoch only once in a coordinator's lifetime, because that restarts the partition's actors.
 */
export function followReportedEpochs(
  cluster: Pick<Cluster, 'epochs' | 'raiseEpoch'>,
  clock: Clock,
  log: Log,
): NonNullable<Services['onHigherEpoch']> {
  const followed = new Set<string>();
  return (device, partition, epoch) => {
    const key = `${device} ${partition}`;
    if (epoch <= (cluster.epochs.get(partition) ?? Infinity) || epoch > clock.wall() + MAX_AHEAD_MS || followed.has(key)) return;
    followed.add(key);
    log.info({ device, partition, epoch }, 'an agent knows a higher epoch than this coordinator; the partition is claimed above it');
    cluster.raiseEpoch(partition, epoch);
  };
}
