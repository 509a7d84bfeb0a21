import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { writeDurably } from '#agent/session/durable-file.ts';
import { MachineLimits } from '#contract/agent/machine-limits.ts';

const fileIn = (folder: string): string => path.join(folder, 'limits.json');

/** The limits of the machine's user; null if their file cannot be read. Never rejects. */
export async function readLimits(folder: string): Promise<MachineLimits | null> {
  try {
    return MachineLimits.parse(JSON.parse(await readFile(fileIn(folder), 'utf8')));
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? {} : null;
  }
}

/** Changes the limits that `change` has, and removes those that are undefined in it. They survive a restart and a power cut. */
export async function changeLimits(folder: string, change: MachineLimits): Promise<MachineLimits> {
  const text = JSON.stringify({ ...(await readLimits(folder)), ...change });
  const limits = MachineLimits.parse(JSON.parse(text));
  await writeDurably(fileIn(folder), text);
  return limits;
}
