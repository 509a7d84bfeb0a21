import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, globSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, symlinkSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { ROOT } from '#runtime/programs/locations.js';

/** What git says about the tested sources, and the separate checkouts of `--commit`. */

/** The stored runs and the checkouts, in a folder for each commit. A separate checkout stores its runs with those of its origin. */
export const RUNS_FOLDER = process.env['TEST_RUNS'] ?? path.join(ROOT, '.test-runs');

function git(...args: string[]): string {
  const { status, stdout, stderr, error } = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8', maxBuffer: Infinity });
  if (status !== 0) throw new Error(`git ${args.join(' ')} failed: ${error?.message ?? stderr.trim()}`);
  return stdout;
}

/** @throws for an unknown revision */
export function commitOf(revision: string): string {
  const commit = ifPossible(() => git('rev-parse', '--verify', '--end-of-options', `${revision}^{commit}`));
  if (commit === undefined) throw new Error(`This clone has no commit "${revision}". Give a hash, a branch or a tag.`);
  return commit.slice(0, 9);
}

/** The files that differ from that commit, also the uncommitted and untracked ones. */
export function changedSince(revision: string): string[] {
  const lists = [
    git('diff', '--name-only', '--no-renames', '-z', commitOf(revision)),
    git('ls-files', '-z', '--others', '--exclude-standard'),
  ];
  return lists.join('').split('\0').filter(Boolean);
}

/** Names the current sources: their commit, followed by `+` and a hash if they differ from it. */
export function nameOfSources(): string {
  const commit = ifPossible(() => commitOf('HEAD'));
  if (commit === undefined) return 'unknown';
  const changes = changedSince(commit).map((file) => [file, ifPossible(() => hash('sha256', readFileSync(path.join(ROOT, file))))]);
  return changes.length === 0 ? commit : `${commit}+${hash('sha256', JSON.stringify(changes)).slice(0, 8)}`;
}

/** Returns a test of whether the sources have differed from these since this call. A write that restores the old contents counts too. */
export function watchSources(sources: string): () => boolean {
  const files = ifPossible(() => git('ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0').filter(Boolean)) ?? [];
  const times = (): string => files.map((file) => statSync(path.join(ROOT, file), { throwIfNoEntry: false })?.mtimeMs).join();
  const atStart = times();
  let isEdited = false;
  return () => (isEdited ||= times() !== atStart || nameOfSources() !== sources);
}

/** Returns a clean checkout of that commit, which is created once. It installs its own packages, and uses the tools of this clone. */
export function checkOut(revision: string): string {
  const commit = commitOf(revision);
  if (ifPossible(() => git('cat-file', '-e', `${commit}:scripts/testing/stored-run.ts`)) === undefined)
    throw new Error(`Commit ${commit} is older than --commit. Test it in a clone of its own.`);
  const folder = path.join(RUNS_FOLDER, commit, 'checkout');
  if (!existsSync(folder)) {
    const draft = `${folder}.new`;
    rmSync(draft, { recursive: true, force: true });
    git('clone', '--quiet', '--no-checkout', ROOT, draft);
    renameSync(draft, folder);
  }
  // The base of --changed-since may be newer than the checkout.
  git('-C', folder, 'fetch', '--quiet', 'origin');
  git('-C', folder, 'checkout', '--quiet', '--force', '--detach', commit);
  git('-C', folder, 'clean', '--quiet', '--force', '-d');
  mkdirSync(path.join(folder, '.programs'), { recursive: true });
  // The bundles are made from the sources, and so are not shared.
  for (const name of globSync(['.programs/!(cli|cli-*)', 'agent/engines/*/node_modules'], { cwd: ROOT })) {
    const source = path.join(ROOT, name);
    const target = path.join(folder, name);
    // Some tests mount the checkout into another system, where a symbolic link to this clone would lead nowhere.
    if (!existsSync(target) && spawnSync('cp', ['-al', source, target]).status !== 0)
      ifPossible(() => symlinkSync(source, target, 'junction'));
  }
  return folder;
}
