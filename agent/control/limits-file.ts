import path from 'node:path';

import { writeDurably } from '#runtime/os/durable-file.ts';
import { readPolledFile } from '#agent/state/polled-file.ts';
import { type LimitsChange, MachineLimits } from '#contract/agent/machine-limits.ts';
import { settingsAfter } from '#contract/setting.ts';

export const UNREADABLE_LIMITS = 'its file limits.json cannot be read; set the limits again with `corpgrid agent set`';

const fileIn = (folder: string): string => path.join(folder, 'limits.json');

/** The limits of the machine's user; null if their file cannot be read. Never rejects. */
export async function readLimits(folder: string): Promise<MachineLimits | null> {
  try {
    const text = await readPolledFile(fileIn(folder));
    return text === null ? {} : MachineLimits.parse(JSON.parse(text));
  } catch {
    return null;
  }
}

/** The limits survive a restart and a power cut. A change replaces a file that cannot be read, and then forbids `owner: any` unless it says otherwise. */
export async function changeLimits(folder: string, change: LimitsChange): Promise<MachineLimits> {
  const limits = MachineLimits.parse(settingsAfter((await readLimits(folder)) ?? { ownerAny: 'forbid' }, change));
  await writeDurably(fileIn(folder), JSON.stringify(limits));
  return limits;
}
