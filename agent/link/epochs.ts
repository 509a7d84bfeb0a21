import path from 'node:path';

import { z } from 'zod';

import { parseJson } from '#contract/json-value.ts';
import type { Log } from '#runtime/observe/log.ts';
import { readIfPresent } from '#runtime/os/missing-file.ts';

import { writeDurably } from '#runtime/os/durable-file.ts';

const Stored = z.record(z.string().regex(/^\d{1,3}$/), z.number().int().nonnegative());

/** The highest epoch seen for each partition. The agent enforces fencing too: it refuses commands from a lower epoch. */
export interface Epochs {
  /** Whether the command may be obeyed. A higher epoch is written to disk first; rejects if that fails. */
  admit(partition: number, epoch: number): Promise<boolean>;
  all(): Record<string, number>;
}

export async function openEpochs(folder: string, log?: Log): Promise<Epochs> {
  const file = path.join(folder, 'epochs.json');
  const text = (await readIfPresent(file)) ?? '{}';
  const { data: stored } = Stored.safeParse(parseJson(text));
  // A new agent has no epochs either, and the database refuses the writes of a replaced coordinator in any case.
  if (stored === undefined) log?.warn({ file }, 'this file is damaged; the agent replaces it when it gets its next shard');
  const highest = new Map(Object.entries(stored ?? {}));
  let writing = Promise.resolve();
  /** Whether `highest` has changes that no write has picked up yet. */
  let unwritten = false;

  async function write(): Promise<void> {
    if (!unwritten) return;
    unwritten = false;
    try {
      await writeDurably(file, JSON.stringify(Object.fromEntries(highest)));
    } catch (error) {
      unwritten = true;
      throw error;
    }
  }

  return {
    async admit(partition, epoch) {
      const key = String(partition);
      const known = highest.get(key) ?? -1;
      if (epoch < known) return false;
      if (epoch > known) {
        highest.set(key, epoch);
        unwritten = true;
      }
      // Writes are serialized, and each includes all earlier changes. After a failure, the next write tries again.
      if (unwritten) writing = writing.catch(() => undefined).then(write);
      await writing;
      return true;
    },
    all() {
      return Object.fromEntries(highest);
    },
  };
}
