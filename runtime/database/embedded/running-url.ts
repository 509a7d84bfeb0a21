import { readIfPresent } from '#runtime/os/missing-file.ts';

import { clusterFolder } from './cluster-folder.ts';
import { readClusterState } from './cluster-state.ts';
import { connectToOwn, serverUrl } from './identity.ts';
import { readPostmasterPid } from './postmaster-pid.ts';
import { mayBeRunning } from './processes.ts';

/**
 * The URL of the server that another process is running for this data folder, or null. It is meant for tools that run beside a coordinator;
 * the server may stop at any time.
 * @throws GridError DATABASE if the server that responds is not this folder's
 */
export async function runningUrl(dataFolder: string): Promise<string | null> {
  const folder = clusterFolder(dataFolder);
  const state = await readClusterState(folder.state);
  const password = (await readIfPresent(folder.secret))?.trim();
  if (state === null || password === undefined) return null;
  const known = { folder, state, password, data: state.place ?? folder.data };
  const lock = await readPostmasterPid(known.data);
  if (lock === null || lock.port === null || !(await mayBeRunning(lock, known.data))) return null;
  await (await connectToOwn(known, lock.port)).close();
  return serverUrl(known, lock.port);
}
