import { privateKeyOf } from '#runtime/identity/keys.ts';
import { backUpGrid } from '#store/dump/back-up-grid.ts';
import { openBackupFolder } from '#store/dump/backup-folder.ts';

import { DailyBackups } from './daily-backups.ts';
import type { Storage } from './open-storage.ts';
import type { Startup } from './startup.ts';

/** The backups of `--backup`, not started yet. @throws GridError BAD_CONFIGURATION */
export async function openBackups(startup: Startup, { orm, services }: Storage): Promise<DailyBackups | undefined> {
  const { backupFolder: folder, host, log, shutdown } = startup;
  if (folder === undefined) return undefined;
  const key = { publicKey: services.key.publicKey, pem: String(privateKeyOf(services.key).export({ format: 'pem', type: 'pkcs8' })) };
  const source = { orm, objects: services.objects, key, folder, onTable: () => {}, onObjects: () => {} };
  const backups = new DailyBackups({
    host,
    log,
    readLast: async () => (await openBackupFolder(folder, key.publicKey))?.at ?? null,
    backUp: (signal) => backUpGrid({ ...source, at: host.clock.wall(), signal }),
  });
  await backups.checkFolder();
  shutdown.add('backups', () => backups.stop());
  return backups;
}
