import { randomBytes } from 'node:crypto';

import { openOrm } from '#runtime/database/orm.ts';
import { messageOf } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { useProxy } from '#runtime/net/proxy.ts';
import { trustSystemAuthorities } from '#runtime/net/system-authorities.ts';
import { createLog } from '#runtime/observe/log.ts';
import { backUpGrid, type BackupReport } from '#store/dump/back-up-grid.ts';
import { tuneHeapForDump } from '#store/dump/dump-heap.ts';
import { migrations } from '#store/migrations.ts';

import type { BackupReply, BackupRequest } from './open-backups.ts';
import { openObjects } from './open-objects.ts';

/** The process of one automatic backup. It stops when the coordinator says so, or has ended. */

const stopped = new AbortController();
const stop = (): void => stopped.abort(new Error('the coordinator has stopped'));

async function backUp({ databaseUrl, dataFolder, s3, ...options }: BackupRequest): Promise<BackupReport | null> {
  // The coordinator has already warned of the same settings.
  useProxy(process.env, () => {});
  trustSystemAuthorities();
  tuneHeapForDump();
  const log = createLog('backup', 'warn');
  await using ends = new AsyncDisposableStack();
  const orm = await openOrm({ url: databaseUrl, entities: [], migrations, log });
  ends.defer(() => orm.close(true));
  // A backup signs no URLs.
  const store = { clusterSecret: async () => randomBytes(32) };
  const { objects, close } = await openObjects({ s3, dataFolder, store, clock: realHost().clock, log });
  ends.defer(close);
  return await backUpGrid({ ...options, orm, objects, onTable() {}, onObjects() {}, signal: stopped.signal });
}

function end(reply: BackupReply): void {
  process.send?.(reply, () => process.exit());
}

if (!process.connected) process.exit();
process.on('disconnect', stop);
process.on('message', (message: BackupRequest | 'stop') => {
  if (message === 'stop') return stop();
  backUp(message).then(
    (report) => end({ report }),
    (error: unknown) => end({ failure: messageOf(error) }),
  );
});
