import { readFile, rm } from 'node:fs/promises';
import path from 'node:path';

import { Pause } from '#contract/agent/vitals.ts';

import { writeDurably } from './durable-file.ts';

/** Stands in the state folder as long as the owner of the machine wants it for himself; only he may write there. */
const fileIn = (folder: string): string => path.join(folder, 'pause.json');

/**
 * The pause that holds now; null: none does.
 *
 * @param now ms since 1970
 */
export async function readPause(folder: string, now: number): Promise<Pause | null> {
  try {
    const pause = Pause.parse(JSON.parse(await readFile(fileIn(folder), 'utf8')));
    return pause.until !== null && pause.until <= now ? null : pause;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return null;
    // Somebody wanted it, whatever has become of the file since.
    return { until: null };
  }
}

/** It outlives the agent, and a power cut. */
export async function writePause(folder: string, pause: Pause): Promise<void> {
  await writeDurably(fileIn(folder), JSON.stringify(pause));
}

export async function endPause(folder: string): Promise<void> {
  await rm(fileIn(folder), { force: true });
}
