import { type FileRoles, OUTSIDE, RoleNames } from '#contract/jobs/spec/file-roles.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { path } from '#runtime/files/file-platform.ts';

import { pathBelow } from '../find-inputs.ts';
import { OWN_STDIN } from '../pack-stdin.ts';
import type { Packing } from '../packing.ts';

/**
 * Records which files of a command gave its shards, its standard input and its packages, so that "Run again" can replace each by its name.
 * Names are relative to the working directory. Returns no field for a job that is no command, or has no such file.
 */
export function recordRoles(packing: Packing, job: FileWork, hasEnvironment: boolean): { fileRoles?: FileRoles } {
  const { shards, stdin, workdir, exclude = [] } = job;
  const root = path.resolve(packing.folder, typeof workdir === 'string' ? workdir : '.');
  const nameOf = (given: string): string => pathBelow(root, path.resolve(packing.folder, given)) ?? OUTSIDE + path.basename(given);
  const each = RoleNames.safeParse(packing.shardPatterns).data;
  const packages = RoleNames.safeParse([...packing.packageFiles].map(nameOf)).data;
  // The rows of a product cannot be derived from one of its files.
  const isAlone = Object.keys(shards).length === 1;
  const fileRoles = {
    ...(each && { each }),
    ...(isAlone && 'csv' in shards && { csv: nameOf(shards.csv) }),
    ...(isAlone && 'jsonl' in shards && { jsonl: nameOf(shards.jsonl) }),
    ...(stdin !== undefined && stdin !== OWN_STDIN && { stdin: nameOf(stdin) }),
    ...(exclude.length > 0 && { exclude }),
    ...(hasEnvironment && packages && { packages }),
  };
  return job.run === undefined || Object.keys(fileRoles).length === 0 ? {} : { fileRoles };
}
