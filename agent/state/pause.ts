import { rm } from 'node:fs/promises';
import path from 'node:path';

import { Pause } from '#contract/agent/vitals.ts';
import { writeDurably } from '#runtime/os/durable-file.ts';

import { readPolledFile } from './polled-file.ts';

/** This file exists while the machine's owner has paused it. Only the owner can write to the state folder. */
const fileIn = (folder: string): string => path.join(folder, 'pause.json');

/**
 * The current pause, or null.
 *
 * @param now ms since 1970
 */
export async function readPause(folder: string, now: number): Promise<Pause | null> {
  try {
    const text = await readPolledFile(fileIn(folder));
    if (text === null) return null;
    const pause = Pause.parse(JSON.parse(text));
    return pause.until !== null && pause.until <= now ? null : pause;
  } catch {
    // An unreadable file still shows that a pause was requested.
    return { until: null };
  }
}

/** The pause survives a restart of the agent and a power cut. */
export async function writePause(folder: string, pause: Pause): Promise<void> {
  await writeDurably(fileIn(folder), JSON.stringify(pause));
}

export async function endPause(folder: string): Promise<void> {
  await rm(fileIn(folder), { force: true });
}
