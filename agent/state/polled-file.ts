import { statSync } from 'node:fs';

import { readIfPresent } from '#runtime/os/missing-file.ts';

/**
 * The text of a file that the agent polls and that usually does not exist; null in that case. The synchronous check costs an idle agent less
 * CPU time than a failed read, which wakes another thread and creates an error. On a local disk the kernel answers it from its cache. On a
 * stalled network share it blocks the agent, and the coordinator then moves the agent's work to other machines.
 *
 * @throws if the file exists and cannot be read
 */
export async function readPolledFile(file: string): Promise<string | null> {
  if (statSync(file, { throwIfNoEntry: false }) === undefined) return null;
  return readIfPresent(file);
}
