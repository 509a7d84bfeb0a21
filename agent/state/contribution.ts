import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { replaceFile } from '#runtime/os/durable-file.ts';

const Count = z.number().nonnegative();

/** The work that this machine has finished for its grid. It names no job and no tenant. */
const Contribution = z.object({
  /** ms since 1970. */
  since: z.number(),
  shards: Count,
  /** The running time of those shards, times the cores that each reserved. */
  coreSeconds: Count,
  /** Requests to models, and the tokens that were generated for them. */
  modelRequests: Count,
  tokens: Count,
});
export type Contribution = z.infer<typeof Contribution>;
export type Contribute = (work: Partial<Omit<Contribution, 'since'>>) => void;

const fileIn = (folder: string): string => path.join(folder, 'contributed.json');

/** Starts from nothing if the file is missing or damaged. */
export async function readContribution(folder: string, now: number): Promise<Contribution> {
  try {
    return Contribution.parse(JSON.parse(await readFile(fileIn(folder), 'utf8')));
  } catch {
    return { since: now, shards: 0, coreSeconds: 0, modelRequests: 0, tokens: 0 };
  }
}

/** Adds up the machine's work across restarts. A crash loses what was added since the last `save`. */
export async function openContribution(
  folder: string,
  now: number,
): Promise<{ readonly total: Contribution; readonly add: Contribute; save(): Promise<void> }> {
  const total = await readContribution(folder, now);
  let isSaved = true;
  return {
    total,
    add({ shards = 0, coreSeconds = 0, modelRequests = 0, tokens = 0 }) {
      total.shards += shards;
      total.coreSeconds += coreSeconds;
      total.modelRequests += modelRequests;
      total.tokens += tokens;
      isSaved = false;
    },
    async save() {
      if (isSaved) return;
      isSaved = true;
      await replaceFile(fileIn(folder), JSON.stringify(total)).catch(() => (isSaved = false));
    },
  };
}
