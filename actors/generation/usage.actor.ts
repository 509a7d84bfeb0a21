import type { Services } from '#actors/services.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { asRefusal } from '#runtime/database/connection-errors.ts';

import { UsageEntries } from './usage-entries.ts';
import type { UsageJournal } from './usage-journal.ts';
import { UsageProtocol } from './usage.protocol.ts';

/** Entries wait at most this long. An SQL statement for each completion would cost more than a short completion does. */
const FLUSH_MS = 200;
const MAX_ENTRIES_PER_WRITE = 1_000;

export interface UsageArgs {
  readonly services: Services<'recordUsage'>;
  readonly journal?: UsageJournal | undefined;
}

/**
 * Writes usage after the completions, many entries to a statement. Entries have ids and count once, however often they are written.
 *
 * Entries that one flush could not write, because the database failed or hangs, go to the journal at the next flush, and the next run of
 * the coordinator writes them. The actor never waits for the database, so a crash loses the entries of two flushes at most.
 */
export const usageActor = defineActor({
  protocol: UsageProtocol,
  mailbox: { capacity: 65_536 },
  async start(context, { services: { store, log }, journal }: UsageArgs) {
    const entries = new UsageEntries();
    let isFlushScheduled = false;
    let writing: Promise<void> | null = null;
    let hasFailed = false;
    /** The number of leading entries that are in the journal. */
    let journaled = 0;
    let journalWork = Promise.resolve();

    function inJournal(work: (open: UsageJournal) => Promise<void>): void {
      if (journal === undefined) return;
      journalWork = journalWork.then(() => work(journal)).catch((error: unknown) => log.warn({ error }, 'the usage journal failed'));
    }

    function saveToJournal(): void {
      const rows = entries.from(journaled);
      journaled += rows.length;
      if (rows.length > 0) inJournal((open) => open.append(rows));
    }

    /** Writes the entries that exist now. */
    async function writeAll(): Promise<void> {
      for (let left = entries.size; left > 0;) {
        const batch = entries.first(Math.min(left, MAX_ENTRIES_PER_WRITE));
        await store.recordUsage(batch);
        entries.drop(batch.length);
        left -= batch.length;
        if (journaled > 0 && journaled <= batch.length) inJournal((open) => open.clear());
        journaled = Math.max(0, journaled - batch.length);
      }
    }

    /** Starts after the write that is under way. */
    function write(): Promise<void> {
      const written = writing === null ? writeAll() : writing.then(writeAll);
      const settled = written
        .then(
          () => void (hasFailed = false),
          (error: unknown) => {
            if (!hasFailed) log.warn({ error, waiting: entries.size }, 'token usage is not stored yet');
            hasFailed = true;
          },
        )
        .finally(() => {
          if (writing === settled) writing = null;
        });
      writing = settled;
      return written;
    }

    function scheduleFlush(): void {
      if (isFlushScheduled || entries.size === 0) return;
      isFlushScheduled = true;
      context.after(FLUSH_MS, () => {
        isFlushScheduled = false;
        if (hasFailed || writing !== null) saveToJournal();
        if (writing === null) void write();
        scheduleFlush();
      });
    }

    context.onStop(async () => {
      // The database may hang until the process is killed.
      if (hasFailed || writing !== null) saveToJournal();
      await write().catch(saveToJournal);
      await journalWork;
    });
    inJournal(async (open) => {
      entries.restore(await open.read());
      journaled = entries.size;
    });
    await journalWork;
    scheduleFlush();

    return {
      record(answer) {
        entries.add(answer);
        scheduleFlush();
      },
      flush: () =>
        context.answerLater<void>((reply) =>
          context.pipe(write(), (result) => (result.ok ? reply.resolve() : reply.reject(asRefusal(result.error)))),
        ),
    };
  },
});
