import { readdir, readFile, rm } from 'node:fs/promises';
import path from 'node:path';

import { unpack } from 'msgpackr';

import { VoteMessage } from '#contract/agent/agent-link.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { FoundVote } from './vote-log.ts';

/**
 * Agents up to data format 2 keep one file for each vote: `votes/FENCE.vote` while it is pending, and `acknowledged/TIME-FENCE` afterwards.
 */

const FOLDERS = [
  { name: 'votes', files: /\.vote$/, isAcknowledged: false },
  { name: 'acknowledged', files: /^\d+-\d+\.\d+$/, isAcknowledged: true },
];

/** @param now the time of a vote whose file has none (wall clock, ms) */
export async function readVoteFiles(stateFolder: string, log: Log, now: number): Promise<FoundVote[]> {
  const found: FoundVote[] = [];
  for (const { name, files, isAcknowledged } of FOLDERS) {
    const folder = path.join(stateFolder, name);
    for (const file of (await readdir(folder).catch(() => [])).filter((each) => files.test(each))) {
      try {
        const { at, ...vote } = unpack(await readFile(path.join(folder, file))) as { at?: unknown };
        found.push({ vote: VoteMessage.parse(vote), at: typeof at === 'number' ? at : now, isAcknowledged });
      } catch (error) {
        log.warn({ file, error }, 'unreadable vote dropped');
      }
    }
  }
  return found;
}

export async function removeVoteFiles(stateFolder: string): Promise<void> {
  for (const { name } of FOLDERS) await rm(path.join(stateFolder, name), { recursive: true, force: true });
}
