import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { installProgram } from '#runtime/programs/programs.js';

const ROOT = path.resolve(import.meta.dirname, '../..');

function install(commit: string, folder: string): void {
  mkdirSync(path.join(folder, '.programs'), { recursive: true });
  const archive = path.join(folder, 'source.tar');
  execFileSync('git', ['archive', '--output', archive, commit], { cwd: ROOT });
  execFileSync('tar', ['-xf', archive], { cwd: folder });
  rmSync(archive);
  execFileSync('npm', ['ci', '--omit=dev', '--ignore-scripts', '--loglevel=error'], { cwd: folder });
  // The release uses this clone's PostgreSQL instead of downloading a second copy.
  installProgram('postgresql');
  symlinkSync('../../postgresql-18', path.join(folder, '.programs', 'postgresql-18'));
  writeFileSync(path.join(folder, '.complete'), '');
}

/**
 * Installs a released commit below `.programs/`, once, with the packages of its own lockfile. It needs that commit in the git history, so
 * it fails in a shallow clone.
 *
 * @returns the release's `bin/corpgrid.ts`
 */
export function installRelease(commit: string): string {
  const folder = path.join(ROOT, '.programs', `corpgrid-${commit}`);
  const isComplete = (): boolean => existsSync(path.join(folder, '.complete'));
  if (!isComplete()) {
    // Another test file may be installing the same release.
    const draft = `${folder}.${process.pid}`;
    try {
      install(commit, draft);
      if (!isComplete()) rmSync(folder, { recursive: true, force: true });
      if (!isComplete()) renameSync(draft, folder);
    } finally {
      rmSync(draft, { recursive: true, force: true });
    }
  }
  return path.join(folder, 'bin', 'corpgrid.ts');
}
