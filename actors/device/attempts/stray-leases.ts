import type { Services } from '#actors/services.ts';
import { fenceText } from '#contract/primitives.ts';
import type { LeasedAttempt } from '#store/open-work.ts';
import { partitionOf } from '#store/rules/partition.ts';

/**
 * Finds stored leases that no device holds. They arise when a lease, its command or its end is lost between coordinators, or when a device
 * never returns. Their shards would wait for a vote for ever.
 *
 * Each coordinator compares the stored leases with its sessions. A lease that is present in two consecutive scans and held by no session is
 * expired directly in the store. A false positive costs only a second attempt, because an expired attempt may still vote.
 */
export class StrayLeases {
  #before: ReadonlySet<string> = new Set();

  /** Leases that were also recorded at the previous scan: their holder has had time to learn of them. */
  settled(leased: readonly LeasedAttempt[]): LeasedAttempt[] {
    const before = this.#before;
    this.#before = new Set(leased.map(({ fence }) => fenceText(fence)));
    return leased.filter(({ fence }) => before.has(fenceText(fence)));
  }
}

/** This may fail, for example while the partition is moving; the next scan retries. */
export async function takeBack(
  services: Pick<Services, 'ledger' | 'epochs' | 'log'>,
  { fence, job }: LeasedAttempt,
  at: number,
): Promise<void> {
  const partition = partitionOf(job);
  const epoch = services.epochs.get(partition);
  if (epoch === undefined) return;
  try {
    await services.ledger.submit({ type: 'end', partition, epoch, fence, state: 'expired', reason: 'no device held its lease', at });
  } catch (error) {
    services.log.warn(
      { job, fence: fenceText(fence), error },
      'a lease that no device holds could not be released; the next scan tries again',
    );
  }
}
