import { randomInt } from 'node:crypto';
import { mkdir, realpath } from 'node:fs/promises';

import { runAtAgentDeath } from '#agent/sandbox/seatbelt/guard.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

/**
 * A private folder that takes the place of /corpgrid where nothing can be mounted. `/tmp/XXXX` has the same length, so one path can replace
 * the other in any file, also in a binary or in bytecode.
 */
export interface StandIn {
  /** The folder's real path, which is longer if /tmp is a link, as on macOS. */
  readonly folder: string;
  readonly shortPath: string;
  remove(): Promise<void>;
}

/** A build's processes may still be writing when the agent has just died. */
const REMOVE = 'rm -rf "$0" || { sleep 2; chmod -R u+rwX "$0"; rm -rf "$0"; }';

/** The folder is removed at the latest when this process ends. */
export async function createStandIn(): Promise<StandIn> {
  // Always four digits in base 36.
  const shortPath = `/tmp/${randomInt(36 ** 3, 36 ** 4).toString(36)}`;
  try {
    await mkdir(shortPath, 0o700);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return createStandIn();
    throw error;
  }
  const dismissGuard = runAtAgentDeath(['/bin/sh', '-c', REMOVE, shortPath], () => undefined);
  return { folder: await realpath(shortPath), shortPath, remove: () => removeTree(shortPath).finally(dismissGuard) };
}
