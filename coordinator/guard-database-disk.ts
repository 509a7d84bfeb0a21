import { oneAtATime } from '#runtime/one-at-a-time.ts';
import { adjustReserve } from '#runtime/os/disk-reserve.ts';
import { diskFullError, diskOf, isFullForDatabase, isShort } from '#runtime/os/disk-space.ts';
import { recycleWal, vacuumLogs } from '#store/postgres/reclaim-space.ts';
import type { Database } from '#store/postgres/transaction.ts';
import type { Store } from '#store/store.ts';

import type { Startup } from './startup.ts';

const CHECK_MS = 1_000;
/** With less free space, the write-ahead log of a sweep could fill the disk. */
const WAL_ROOM_BYTES = 512 * 1024 ** 2;
const SMALL_BATCH_ROWS = 64;

/**
 * The store of an embedded database, which shares its disk. While that is nearly full, no shard starts and logs wait in memory, so that
 * the remaining space and the reserve (a file that shrinks to free space) serve the results of running shards, and the commands that
 * free space.
 */
export function guardDatabaseDisk(store: Store, db: Database, { dataFolder, host, shutdown }: Startup): Store {
  const serially = oneAtATime();
  let isFull = false;
  let limitsWal = false;
  let timer = host.scheduler.after(0, check);
  shutdown.add('disk reserve', () => {
    timer.cancel();
    return serially(async () => {});
  });

  function check(): void {
    timer = host.scheduler.after(CHECK_MS, check);
    void serially(async () => {
      await adjustReserve(dataFolder, 'routine');
      await measure();
      // Other statements report a database that is down.
      if (limitsWal) await recycleWal(db).catch(() => {});
    });
  }

  async function measure(): Promise<void> {
    const disk = await diskOf(dataFolder).catch(() => null);
    limitsWal = disk !== null && disk.free < WAL_ROOM_BYTES;
    isFull = disk !== null && isFullForDatabase(disk);
  }

  async function makeRoom(): Promise<void> {
    await measure();
    if (isFull) await serially(() => adjustReserve(dataFolder, 'deletion'));
  }

  return {
    ...store,
    claim: (request) => (isFull ? Promise.resolve([]) : store.claim(request)),
    async recordAttemptReports(reports) {
      await measure();
      if (isFull) throw diskFullError(dataFolder, null);
      return store.recordAttemptReports(reports);
    },
    async moveJob(job, epoch, from, to, ...rest) {
      if (to === 'cancelled') await makeRoom();
      return store.moveJob(job, epoch, from, to, ...rest);
    },
    deleteJobs: (...args) => makeRoom().then(() => store.deleteJobs(...args)),
    // A sweep calls `takeSweep` before each batch.
    async takeSweep(holder, now) {
      if (now.early) await makeRoom();
      return store.takeSweep(holder, now);
    },
    async clearDeleted(shards, only) {
      if (limitsWal) await recycleWal(db);
      return store.clearDeleted(limitsWal ? SMALL_BATCH_ROWS : shards, only);
    },
    async endSweep(...args) {
      await store.endSweep(...args);
      if (isShort(await diskOf(dataFolder))) await vacuumLogs(db, limitsWal);
    },
  };
}
