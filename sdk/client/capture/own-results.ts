import { readdirSync } from 'node:fs';
import path from 'node:path';

import { isClientRecord, RECORDS } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';

import { isFolder } from '../pack/walk-files.ts';
import { downloadsIn } from '../results/folder-history.ts';

async function hasOnlyDownloads(folder: string): Promise<boolean> {
  const downloads = await downloadsIn(folder).catch(() => []);
  const written = new Set([...Object.values(RECORDS), ...downloads.flatMap(({ files }) => [...files.keys()])]);
  const entries = ifPossible(() => readdirSync(folder, { recursive: true, withFileTypes: true })) ?? [];
  const names = entries.flatMap((entry) => (entry.isDirectory() ? [] : path.relative(folder, path.join(entry.parentPath, entry.name))));
  return downloads.length > 0 && names.every((name) => written.has(name) || isClientRecord(name.replace(/\/.*/s, '')));
}

/** Those of the CLI's destinations that hold nothing of the user's. A job must not depend on its own earlier download. */
export async function ownResults(destinations: readonly string[]): Promise<string[]> {
  const own: string[] = [];
  for (const location of destinations) if (!isFolder(location) || (await hasOnlyDownloads(location))) own.push(location);
  return own;
}
