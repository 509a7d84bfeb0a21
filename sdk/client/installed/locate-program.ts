import { accessSync, constants, statSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';

export type Variables = Readonly<Record<string, string | undefined>>;

function isProgram(file: string): boolean {
  accessSync(file, constants.X_OK);
  return statSync(file).isFile();
}

/** The file that the user's shell starts for this name or path in `folder`. Links are not resolved. */
export function locateProgram(name: string, folder: string, variables: Variables): string | undefined {
  // The launcher puts its own Node first.
  const searched = (variables['PATH'] ?? '').split(path.delimiter).filter((each) => !each.startsWith(path.join(CACHE_FOLDER, 'node-')));
  const endings = process.platform === 'win32' ? ['.exe', ''] : [''];
  return (path.basename(name) === name ? searched : ['.'])
    .flatMap((each) => endings.map((ending) => path.resolve(folder, each, name + ending)))
    .find((file) => ifPossible(() => isProgram(file)));
}
