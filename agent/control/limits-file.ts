import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { writeDurably } from '#agent/session/durable-file.ts';
import { limitsAfter, type LimitsChange, MachineLimits } from '#contract/agent/machine-limits.ts';

export const UNREADABLE_LIMITS = 'its file limits.json cannot be read; set the limits again with `corpgrid agent set`';

const fileIn = (folder: string): string => path.join(folder, 'limits.json');

/** The limits of the machine's user; null if their file cannot be read. Never rejects. */
export async function readLimits(folder: string): Promise<MachineLimits | null> {
  try {
    return MachineLimits.parse(JSON.parse(await readFile(fileIn(folder), 'utf8')));
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? {} : null;
  }
}

/** The limits survive a restart and a power cut. A change replaces a file that cannot be read, and then forbids `owner: any` unless it says otherwise. */
export async function changeLimits(folder: string, change: LimitsChange): Promise<MachineLimits> {
  const limits = MachineLimits.parse(limitsAfter((await readLimits(folder)) ?? { ownerAny: 'forbid' }, change));
  await writeDurably(fileIn(folder), JSON.stringify(limits));
  return limits;
}
