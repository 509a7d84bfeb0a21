import type { Services } from '#actors/services.ts';
import { RETURN_MS } from '#contract/exec/session.ts';
import { fenceText } from '#contract/primitives.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { LeasedAttempt } from '#store/open-work.ts';
import { partitionOf } from '#store/rules/partition.ts';

import type { DeviceRef } from '../device.protocol.ts';
import type { DevicesProtocol } from '../devices.protocol.ts';

/**
 * Limits the leases of absent devices per scan: after a long outage they may exceed the commit queue, which holds the writes
 * to the store. Later scans expire the other leases.
 */
const TAKEN_BACK_AT_ONCE = 500;

/**
 * Returns a scan for stored leases that no device holds. They arise when a lease, its command or its end is lost between coordinators, or
 * when a device never returns. Their shards would wait for a vote for ever.
 *
 * Each coordinator compares the stored leases with its sessions. A lease that is present in two consecutive scans and held by no session is
 * expired directly in the store. A false positive costs only a second attempt, because an expired attempt may still vote.
 */
export function strayLeaseScan(
  context: Context<typeof DevicesProtocol>,
  services: Services<'leasedAttempts'>,
  sessions: ReadonlyMap<string, { readonly ref: DeviceRef }>,
): () => void {
  let before: ReadonlySet<string> = new Set();
  /** By fence number: until when a lease is kept for a device that is expected to reconnect. */
  let awaitedUntil: ReadonlyMap<number, number> = new Map();
  return () =>
    context.pipe(services.store.leasedAttempts([...sessions.keys()]), (result) => {
      if (!result.ok) return services.log.warn({ error: result.error }, 'leases could not be read');
      const now = context.clock.now();
      const awaiting = result.value.filter(({ awaitsDevice }) => awaitsDevice === true);
      awaitedUntil = new Map(awaiting.map(({ fence: { seq } }) => [seq, awaitedUntil.get(seq) ?? now + RETURN_MS]));
      // The holder of a lease that was also recorded at the previous scan has had time to learn of it.
      const settled = result.value.filter(({ fence }) => before.has(fenceText(fence)) && (awaitedUntil.get(fence.seq) ?? now) <= now);
      before = new Set(result.value.map(({ fence }) => fenceText(fence)));
      let room = TAKEN_BACK_AT_ONCE;
      for (const [device, attempts] of Map.groupBy(settled, (attempt) => attempt.device)) {
        const session = sessions.get(device);
        if (session !== undefined) session.ref.onRecord(attempts);
        else {
          for (const attempt of attempts.slice(0, room)) void takeBack(services, attempt, context.clock.wall());
          room = Math.max(room - attempts.length, 0);
        }
      }
    });
}

/** Expires a lease in the store. This may fail, for example while the partition is moving; the next scan retries. */
export async function takeBack(
  services: Pick<Services, 'commitQueue' | 'epochs' | 'log'>,
  { fence, job }: LeasedAttempt,
  at: number,
): Promise<void> {
  const partition = partitionOf(job);
  const epoch = services.epochs.get(partition);
  if (epoch === undefined) return;
  try {
    await services.commitQueue.submit({ type: 'end', partition, epoch, fence, state: 'expired', reason: 'no device held its lease', at });
  } catch (error) {
    services.log.warn(
      { job, fence: fenceText(fence), error },
      'a lease that no device holds could not be released; the next scan tries again',
    );
  }
}
