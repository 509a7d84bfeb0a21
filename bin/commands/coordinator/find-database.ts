import { stat } from 'node:fs/promises';

import { clusterFolder, hasCluster } from '#runtime/database/embedded/cluster-folder.ts';
import { NOBODY } from '#runtime/database/embedded/run-as.ts';
import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { openDatabase, type Database } from '#runtime/database/open-database.ts';
import { GridError } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

/**
 * Finds a grid's database from DATABASE_URL or the data folder. It uses the running coordinator's server, or starts one until `close`.
 *
 * @throws GridError NOT_FOUND if there is none; BAD_CONFIGURATION if running as root would change the owner of its files
 */
export async function findDatabase(dataFolder: string, log: Log): Promise<Pick<Database, 'url' | 'close'>> {
  const url = process.env['DATABASE_URL'];
  const running = url === undefined ? await runningUrl(dataFolder) : null;
  if (running !== null) return { url: running, close: async () => {} };
  if (url === undefined && !hasCluster(dataFolder)) {
    throw new GridError('NOT_FOUND', `there is no database in ${dataFolder}`, {
      path: '--data',
      fix: 'give the coordinator’s data folder, or set DATABASE_URL to the coordinator’s value',
    });
  }
  if (url === undefined) await refuseOthers(dataFolder);
  return openDatabase({ dataFolder, url, log });
}

/** A server started by root would change the owner of the cluster's files, and the original user's coordinator could no longer start. */
async function refuseOthers(dataFolder: string): Promise<void> {
  if (process.getuid?.() !== 0) return;
  const owner = await stat(clusterFolder(dataFolder).data).then(
    ({ uid }) => uid,
    () => 0,
  );
  if (owner === 0 || owner === NOBODY) return;
  throw new GridError(
    'BAD_CONFIGURATION',
    `the database in ${dataFolder} belongs to the user ${owner}, and running as root would change the owner of its files`,
    {
      path: '--data',
      fix: `run this as that user: sudo -u '#${owner}' and then the same command`,
    },
  );
}
