import { createHash } from 'node:crypto';
import { realpathSync } from 'node:fs';

import { z } from 'zod';

import { ABSENT, type Change, FOLDER, MAX_SUPERSEDED_PATHS, type Project, versionOf } from '#contract/exec/workspace.ts';
import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';

import { ProjectFiles, stampOf } from './project-files.ts';

/** Remembers what was applied to a folder. Without a record, a later local edit of those files counts as a conflict. */

const Applied = z.object({ workspace: z.string(), versions: z.array(z.tuple([z.string(), z.string()])) });

export function projectIdOf(folder: string): string {
  return createHash('sha256').update(realpathSync(folder)).digest('hex').slice(0, 32);
}

export function rememberApplied(folder: string, workspace: string, changes: readonly Change[]): void {
  const versions = changes.map(({ path, after }) => [path, versionOf(after)]);
  writeScan(`applied-${projectIdOf(folder)}`, JSON.stringify({ workspace, versions }));
}

/** The applied paths that the user has changed since. */
export async function supersededIn(folder: string): Promise<Project['superseded']> {
  const applied = ifPossible(() => Applied.parse(JSON.parse(readScan(`applied-${projectIdOf(folder)}`) ?? '')));
  if (applied === undefined) return undefined;
  const local = await new ProjectFiles(folder).read(applied.versions.map(([path]) => path));
  const paths = new Set<string>();
  for (const [path, version] of applied.versions) {
    const present = local.versionAt(path);
    // A deleted folder may have stayed for files that the session never had.
    if (present === version || (present === FOLDER && version === ABSENT)) continue;
    if (!parentsOf(path).some((parent) => paths.has(parent))) paths.add(path);
  }
  return { workspace: applied.workspace, paths: [...paths].slice(0, MAX_SUPERSEDED_PATHS) };
}

/** A retry starts with the record of its job. `writer` is the job that was applied last. */
const AppliedJob = z.object({ folder: z.string(), writer: z.string().optional(), paths: z.array(z.string()) });
type AppliedJob = z.infer<typeof AppliedJob>;

/** The changes of a job, or of the one whose results it has inherited, that were applied on this machine. */
export function appliedOf(job: string): AppliedJob | undefined {
  return ifPossible(() => AppliedJob.parse(JSON.parse(readScan(`applied-job-${job}`) ?? '')));
}

export function rememberAppliedJob(job: string, applied: AppliedJob | undefined): void {
  if (applied !== undefined && applied.paths.length > 0) writeScan(`applied-job-${job}`, JSON.stringify(applied));
}

/** The paths of the files, links and folders that jobs have created in a folder, each with its `stampOf`. */
function readProducts(folder: string): Map<string, string> {
  const Products = z.array(z.tuple([z.string(), z.string()]));
  return new Map(ifPossible(() => Products.parse(JSON.parse(readScan(`products-${projectIdOf(folder)}`) ?? ''))));
}

/** The files, links and folders that `--apply` has created in a folder, and that nothing else has changed since. */
export function productsIn(folder: string): string[] {
  return [...readProducts(folder)].flatMap(([name, stamp]) => (stampOf(folder, name) === stamp ? name : []));
}

/** `written` are the paths that a job has written, and `added` those that it has created. */
export function rememberProducts(folder: string, written: readonly string[], added: ReadonlySet<string>): void {
  const known = readProducts(folder);
  const names = new Set([...productsIn(folder), ...written.filter((name) => added.has(name) || known.has(name))]);
  writeScan(`products-${projectIdOf(folder)}`, JSON.stringify(Array.from(names, (name) => [name, stampOf(folder, name) ?? ''])));
}
