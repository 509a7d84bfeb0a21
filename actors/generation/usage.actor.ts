import type { Services } from '#actors/services.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { refuseWhileAway } from '#runtime/database/connection-errors.ts';

import { UsageEntries } from './usage-entries.ts';
import { UsageProtocol } from './usage.protocol.ts';

/** Entries wait at most this long. A statement for each answer would cost more than small answers do. */
const FLUSH_MS = 200;
const MOST_ENTRIES = 1_000;

/** Writes usage behind the answers, many entries to a statement. They have ids and are written once, however often they are tried. */
export const usageActor = defineActor({
  protocol: UsageProtocol,
  mailbox: { capacity: 65_536 },
  start(context, { services }: { readonly services: Services }) {
    const entries = new UsageEntries();
    let planned = false;

    async function write(): Promise<void> {
      while (entries.size > 0) {
        const batch = entries.first(MOST_ENTRIES);
        await services.store.recordUsage(batch);
        entries.drop(batch.length);
      }
    }

    async function writeSoon(): Promise<void> {
      try {
        await write();
      } catch (error) {
        // They stay and are tried again with the next ones.
        services.log.warn({ error, waiting: entries.size }, 'usage not written yet');
      }
    }

    function plan(): void {
      if (planned || entries.size === 0) return;
      planned = true;
      context.after(FLUSH_MS, async () => {
        planned = false;
        await writeSoon();
        plan();
      });
    }

    context.onStop(writeSoon);

    return {
      record(answer) {
        entries.add(answer);
        plan();
      },
      // What waits stays here while the database is away: a crash would lose it.
      flush: () => refuseWhileAway(write),
    };
  },
});
