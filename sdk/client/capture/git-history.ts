import path from 'node:path';

import { readScan, writeScan } from '#runtime/files/scan-cache.ts';

import { isPackageSource, isSecretName, isSecretPath } from '../file-rules/secrets.ts';
import { REASONS } from '../pack/left-out.ts';
import { askGit, trackedIn } from '../pack/workdir/user-setup.ts';
import type { CaptureBase } from './capture-base.ts';
import { cacheName } from './capture-list.ts';

/** Git's objects have the contents of every file that was ever added, also of those that a job excludes or withholds. */

const OBJECT = /^(.*[/\\]\.git(?:[/\\]modules[/\\].+?)?)(?:[/\\]lfs)?[/\\]objects[/\\]/;
const ALL_COMMITS = ['--all', '--reflog'];
const NAMES = ['-m', '--root', '--no-renames', '--no-show-signature', '--format=', '--name-only', '-z'];

/** The git folders that have these files among their objects. */
export function repositoriesOf(locations: readonly string[]): Set<string> {
  return new Set(locations.flatMap((location) => OBJECT.exec(location)?.[1] ?? []));
}

/** That of a submodule is in its settings, and the project may be a further work tree. */
function workTreeOf(repository: string, project: string): string {
  const [common = '', top = ''] = askGit(project, 'rev-parse', '--git-common-dir', '--show-toplevel')?.split('\n') ?? [];
  const isOfProject = path.resolve(project, common) === repository;
  return path.resolve(repository, isOfProject ? top : askGit(repository, 'config', 'core.worktree')?.trimEnd() || '..');
}

/** The paths in all commits. Undefined if git cannot list them. */
function committedIn(repository: string): string[] | undefined {
  const scan = cacheName('history', repository);
  const tips = askGit(repository, 'rev-list', '--no-walk', ...ALL_COMMITS);
  const [knownTips, ...known] = readScan(scan)?.split('\0') ?? [];
  if (tips !== undefined && tips === knownTips) return known;
  const listed = askGit(repository, 'log', ...ALL_COMMITS, ...NAMES);
  if (tips === undefined || listed === undefined) return undefined;
  const names = [...new Set(listed.split('\0'))].filter(Boolean);
  writeScan(scan, [tips, ...names].join('\0'));
  return names;
}

/** The local paths of the excluded and secret-looking files in a repository's objects. Undefined if they are unknown. */
export function withheldIn(repository: string, { packing, workdir, disk, secrets }: CaptureBase): string[] | undefined {
  const top = workTreeOf(repository, workdir);
  const leftOut = new Set(packing.leftOut.flatMap(({ path: name, reason }) => (reason === REASONS.secret ? path.join(workdir, name) : [])));
  function isWithheld(name: string): boolean {
    const location = path.join(top, name);
    if (disk.excluded.has(location) || leftOut.has(location)) return true;
    if (!isSecretPath(name) || isPackageSource(name) || secrets.isNamed(location)) return false;
    return disk.find(location) === undefined ? isSecretName(name) : secrets.hasAt(location);
  }
  const committed = committedIn(repository);
  return committed && [...new Set([...committed, ...trackedIn(top)])].filter(isWithheld).map((name) => path.join(top, name));
}
