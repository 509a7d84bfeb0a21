import { spawnSync } from 'node:child_process';
import { readFileSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

/** What the user's account and git say about a folder. The web UI's build replaces this module (ui/vite.config.ts). */

const PERSONAL_FOLDERS = ['', 'Desktop', 'Documents', 'Downloads', 'OneDrive/Desktop', 'OneDrive/Documents'];
const LOCALISED_FOLDER = /^XDG_(?:DESKTOP|DOCUMENTS|DOWNLOAD)_DIR="(?:\$HOME\/)?(.*)"/gm;

function home(): string {
  return ifPossible(homedir) ?? path.sep;
}

function configFile(name: string): string {
  return path.join(process.env['XDG_CONFIG_HOME'] || path.join(home(), '.config'), name);
}

/** Whether this real path is the home folder or its Desktop, Documents or Downloads. They hold unrelated, private files. */
export function isPersonalFolder(folder: string): boolean {
  const settings = ifPossible(() => readFileSync(configFile('user-dirs.dirs'), 'utf8')) ?? '';
  const names = [...PERSONAL_FOLDERS, ...Array.from(settings.matchAll(LOCALISED_FOLDER), ([, name = '']) => name)];
  return names.some((name) => ifPossible(() => realpathSync(path.resolve(home(), name))) === folder);
}

/** Undefined if git is not installed, or fails. It is stopped when it has printed more than `maxBuffer` bytes. */
export function runGit(folder: string, words: readonly string[], input = '', maxBuffer = Infinity): Buffer | undefined {
  // In a hook, these variables name another repository. A file system monitor is a program that the repository chooses.
  const env = { ...process.env, GIT_DIR: undefined, GIT_WORK_TREE: undefined, GIT_INDEX_FILE: undefined, GIT_NO_LAZY_FETCH: '1' };
  const argv = ['-C', folder, '-c', 'core.fsmonitor=', ...words];
  const ended = ifPossible(() => spawnSync('git', argv, { env, input, maxBuffer }));
  return ended?.status === 0 || (ended?.stdout?.length ?? 0) > maxBuffer ? ended?.stdout : undefined;
}

export function askGit(folder: string, ...words: string[]): string | undefined {
  return runGit(folder, words)?.toString();
}

/** The files with the ignore rules of a whole repository, weakest first. `isLinked`: its `.git` is a file, as in a worktree. */
export function excludeFilesOf(top: string, isLinked: boolean): string[] {
  const own = (isLinked && askGit(top, 'rev-parse', '--git-path', 'info/exclude')?.trimEnd()) || '.git/info/exclude';
  const global = askGit(top, 'config', '--path', 'core.excludesFile')?.trimEnd() || configFile('git/ignore');
  return [global, own].map((file) => path.resolve(top, file));
}

/** The paths below a folder of a repository that git tracks. */
export function trackedIn(folder: string): string[] {
  return askGit(folder, 'ls-files', '-z')?.split('\0').slice(0, -1) ?? [];
}
