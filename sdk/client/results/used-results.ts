import { constants, existsSync } from 'node:fs';
import { appendFile, readFile, rm } from 'node:fs/promises';
import path from 'node:path';

import { INPUTS_RECORD, OUTPUT_FOLDER_RECORD, RECORDS } from '#contract/jobs/results-layout.ts';

import { downloadsIn } from './folder-history.ts';

/**
 * A job's download may happen days after its submission, in another process, and must not delete the job's inputs. So the submission
 * leaves a record in each results folder that it read from. A line is `SOURCE USER`: the job whose outputs were read, and the id or the
 * program hash of the job that read them. A retry has another id, but the same hash.
 */

const APPEND = constants.O_WRONLY | constants.O_CREAT | constants.O_APPEND | constants.O_NOFOLLOW;

/** Records that `users` read the outputs of `sources`. Lines are appended, because several jobs may be submitted at once. */
export async function recordUse(folder: string, sources: readonly string[], users: readonly string[]): Promise<void> {
  const known = new Set(await linesIn(folder));
  const lines = sources.flatMap((source) => users.map((user) => `${source} ${user}`)).filter((line) => !known.has(line));
  if (lines.length > 0) await appendFile(path.join(folder, INPUTS_RECORD), `${lines.join('\n')}\n`, { flag: APPEND });
}

/** The jobs whose outputs in this folder are inputs of one of `users`. */
export async function sourcesOf(folder: string, users: readonly string[]): Promise<Set<string>> {
  const pairs = (await linesIn(folder)).map((line) => line.split(' '));
  return new Set(pairs.flatMap(([source = '', user = '']) => (users.includes(user) ? source : [])));
}

/** For a folder that has no outputs of earlier jobs any more. */
export function forgetUses(folder: string): Promise<void> {
  return rm(path.join(folder, INPUTS_RECORD), { force: true });
}

async function linesIn(folder: string): Promise<string[]> {
  return (await readFile(path.join(folder, INPUTS_RECORD), 'utf8').catch(() => '')).split('\n');
}

/** Records the downloaded results among a job's local files, given as absolute paths, and marks its output folders. Never rejects. */
export async function protectInputs(locations: readonly string[], users: readonly string[]): Promise<void> {
  for (const record of locations.filter((location) => path.basename(location) === OUTPUT_FOLDER_RECORD))
    // No download can write to a read-only folder either.
    await appendFile(record, '', { flag: APPEND }).catch(() => undefined);
  const ancestors = new Set<string>();
  for (const location of locations) for (let at = path.dirname(location); !ancestors.has(at); at = path.dirname(at)) ancestors.add(at);
  const folders = [...ancestors].filter((folder) => Object.values(RECORDS).some((name) => existsSync(path.join(folder, name))));
  const inputs = new Set(folders.length === 0 ? [] : locations);
  for (const folder of folders) {
    try {
      const used = (await downloadsIn(folder)).filter(({ files }) => [...files.keys()].some((name) => inputs.has(path.join(folder, name))));
      const sources = used.map(({ job }) => job);
      await recordUse(folder, sources, users);
    } catch {
      // The records are not CorpGrid's, or the folder is read-only. No download can delete a file there either.
    }
  }
}
