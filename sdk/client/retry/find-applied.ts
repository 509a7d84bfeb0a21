import type { JobSummary } from '#contract/api/live.ts';
import { ABSENT, versionOf } from '#contract/exec/workspace.ts';
import { GridError } from '#runtime/errors.ts';
import { readFileSet } from '#runtime/files/file-set.ts';

import type { GridClient } from '../grid-client.ts';
import { outputOpener, shardReportsOf } from '../results/fetch-results.ts';
import { inputsOf } from '../results/job-inputs.ts';
import { outputBytes, partOf } from '../results/shard-output.ts';
import { rememberAppliedJob } from '../sessions/applied-record.ts';
import { ProjectFiles } from '../sessions/project-files.ts';

/** The retry computes a lost output again. */
function ignoreLost(error: unknown): undefined {
  if (!(error instanceof GridError) || (error.code !== 'OBJECT_MISSING' && error.code !== 'HASH_MISMATCH')) throw error;
}

/**
 * Restores the record of an applied job from the contents of a folder. If that has none of the job's changes, this returns the inputs
 * that both the job and the user have changed, because the user may have edited the applied version.
 */
export async function findApplied(client: GridClient, job: JobSummary, folder: string): Promise<string[]> {
  const local = new ProjectFiles(folder);
  const inputs = await inputsOf(client, job.id);
  const applied = new Set<string>();
  const edited = new Set<string>();
  let isApplied = false;
  for await (const page of shardReportsOf(client, job))
    for (const report of page.flatMap((each) => partOf(each, 'files') ?? [])) {
      const listing = readFileSet(outputBytes(report, outputOpener(client, job.id)), (reader) => reader);
      const { entries = [], deleted = [] } = (await listing.catch(ignoreLost)) ?? {};
      const inputAt = await inputs.of(report.shard);
      await local.read(entries.map(({ path }) => path));
      for (const path of deleted) if (local.versionAt(path) === ABSENT) applied.add(path);
      for (const entry of entries.filter(({ type }) => type !== 'folder')) {
        const before = versionOf(inputAt(entry.path));
        const present = local.versionAt(entry.path);
        if (present === versionOf(entry)) applied.add(entry.path);
        else if (![before, present].includes(ABSENT) && present !== before) edited.add(entry.path);
        // A download may have put a new declared output there.
        isApplied ||= present === versionOf(entry) && present !== before && (job.hasChanges === true || before !== ABSENT);
      }
    }
  if (isApplied) rememberAppliedJob(job.id, { folder, paths: [...applied, ...edited] });
  return isApplied ? [] : [...edited];
}
