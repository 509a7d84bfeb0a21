import { execFileSync } from 'node:child_process';
import { accessSync, constants, realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { GridError, ifPossible } from '#runtime/errors.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';

export type Variables = Readonly<Record<string, string | undefined>>;

/** Roughly, a word of shell text. */
export const SHELL_WORD = /[^\s;&|()<>"'`=]+/g;

function isProgram(file: string): boolean {
  accessSync(file, constants.X_OK);
  return statSync(file).isFile();
}

/** The folders of the user's PATH. */
export function searchedFolders(variables: Variables): string[] {
  // The launcher puts its own Node first.
  return (variables['PATH'] ?? '').split(path.delimiter).filter((each) => !each.startsWith(path.join(CACHE_FOLDER, 'node-')));
}

/** The file that the user's shell starts for this name or path in `folder`. Links are not resolved. */
export function locateProgram(name: string, folder: string, variables: Variables): string | undefined {
  const endings = process.platform === 'win32' ? ['.exe', ''] : [''];
  return (path.basename(name) === name ? searchedFolders(variables) : ['.'])
    .flatMap((each) => endings.map((ending) => path.resolve(folder, each, name + ending)))
    .find((file) => ifPossible(() => isProgram(file)));
}

/**
 * The program that a shim of a version manager, such as pyenv, asdf or rustup, starts in `folder`. Any other program is returned unchanged.
 *
 * @throws GridError BAD_SPEC if the manager does not name it
 */
export function behindShim(program: string, folder: string, variables: Variables): string {
  const home = path.resolve(program, '../..');
  const isShim = path.basename(path.dirname(program)) === 'shims';
  const manager = isShim ? path.basename(home).replace(/^\./, '') : /\/(rustup|snap)$/.exec(realpathSync(program))?.[1];
  if (manager === undefined) return program;
  const file = locateProgram(path.join(home, 'bin', manager), folder, variables) ?? manager;
  const options = { cwd: folder, env: variables, encoding: 'utf8', stdio: 'pipe' } as const;
  const named = ifPossible(() => execFileSync(file, ['which', path.basename(program)], options).trim());
  if (named !== undefined && ifPossible(() => isProgram(named))) return named;
  throw new GridError('BAD_SPEC', `${program} only starts another program through ${manager}`, { fix: 'give the path of that program' });
}
