import { appendFile, mkdir, readdir, readFile, rm } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { parseJson } from '#contract/json-value.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import type { UsageRow } from '#store/usage.ts';

/** Holds usage on the coordinator's disk while the database does not take it. Calls must not overlap. */
export interface UsageJournal {
  /** All entries that were appended and not cleared, also by earlier runs. Some may be in the database already. */
  read(): Promise<UsageRow[]>;
  append(rows: readonly UsageRow[]): Promise<void>;
  /** Removes the entries that were read or appended. Call it once they are in the database. */
  clear(): Promise<void>;
}

const Count = z.number().int().nonnegative();
const Entries = z.array(
  z.object({
    id: z.string(),
    tenant: z.string(),
    apiKey: z.string(),
    model: z.string(),
    device: z.string().nullable(),
    requests: Count,
    promptTokens: Count,
    completionTokens: Count,
    outcome: z.string(),
    at: z.number(),
  }),
);

/** @param run names the file of this process */
export function openUsageJournal(folder: string, run: string): UsageJournal {
  const own = path.join(folder, `${run}.jsonl`);
  const files = new Set<string>();
  return {
    async read() {
      const names = (await readdir(folder).catch(nullIfMissing)) ?? [];
      const found = names.map((name) => path.join(folder, name));
      const texts = await Promise.all(found.map((file) => readFile(file, 'utf8')));
      for (const file of found) files.add(file);
      return texts.flatMap((text) => text.split('\n').flatMap(entriesOf));
    },
    async append(rows) {
      await mkdir(folder, { recursive: true, mode: 0o700 });
      files.add(own);
      // The line break comes first, so that a line that was cut off does not damage the next one.
      await appendFile(own, `\n${JSON.stringify(rows)}`, { flush: true, mode: 0o600 });
    },
    async clear() {
      for (const file of files) await rm(file, { force: true });
      files.clear();
    },
  };
}

function entriesOf(line: string): UsageRow[] {
  // A line may be empty, or cut off by a crash or a full disk.
  return Entries.safeParse(parseJson(line)).data ?? [];
}
