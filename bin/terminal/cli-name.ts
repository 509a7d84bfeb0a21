import { realpathSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { INSTALL_FOLDER, IS_CLONE, ROOT } from '#runtime/programs/locations.js';

import { forwardsTo, windowsLink } from './windows-link.ts';

/** How hints name the CLI: as the user started it. */

export interface Start {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly platform: NodeJS.Platform;
  readonly cwd: string;
  /** The clone that this code runs from. */
  readonly clone: string | null;
  /** The folder of a join line or a login line that this code runs from. */
  readonly installed: string | null;
  /** The file that Node was given. */
  readonly script: string | undefined;
}

function realPath(file: string): string | undefined {
  return ifPossible(() => realpathSync.native(file));
}

/** The shortest way to type this program: its name if the PATH finds it, and otherwise its path. */
export function commandAt(file: string, { env, platform }: Pick<Start, 'env' | 'platform'> = process): string {
  const name = path.basename(file);
  const found = (env['PATH'] ?? '').split(path.delimiter).flatMap((folder) => realPath(path.join(folder, name)) ?? []);
  if (found[0] !== undefined && found[0] === realPath(file)) return name.replace(/\.cmd$/, '');
  // PowerShell runs a quoted path only after `&`.
  if (platform === 'win32') return /^[\w:\\/.-]+$/.test(file) ? file : `& '${file.replaceAll("'", "''")}'`;
  const home = env['HOME'];
  return home !== undefined && file.startsWith(`${home}/`) ? `~/${shellWord(file.slice(home.length + 1))}` : shellWord(file);
}

/** `CORPGRID_COMMAND` is a name that the user or a wrapper has chosen, or the path that `bin/corpgrid` was started by. */
export function cliName(start: Start): string {
  const { env, cwd, clone, installed, script } = start;
  const { CORPGRID_COMMAND: given = '', npm_command: npm, npm_lifecycle_script: npmScript = '', INIT_CWD: caller = cwd } = env;
  if (given !== '' && !path.isAbsolute(given)) return given;
  if (npm === 'exec' && /^"?corpgrid\b/.test(npmScript)) return 'npx corpgrid';
  if (given !== '') return commandAt(given, start);
  if (installed !== null) {
    const file = path.join(installed, 'bin', start.platform === 'win32' ? 'corpgrid.cmd' : 'corpgrid');
    if (start.platform === 'win32') return commandAt(forwardsTo(windowsLink(env), file) ? windowsLink(env) : file, start);
    const link = path.join(env['HOME'] ?? '', '.local', 'bin', 'corpgrid');
    return commandAt(realPath(link) === (realPath(file) ?? '') ? link : file, start);
  }
  if (clone === null) return 'corpgrid';
  if (npmScript.startsWith('node bin/launcher/with-node.js')) {
    const isInside = !path.relative(clone, caller).startsWith('..');
    return `npm ${isInside ? '' : `--prefix ${shellWord(clone)} `}run corpgrid --`;
  }
  if (script !== path.join(clone, 'bin', 'corpgrid.ts')) return 'corpgrid';
  return `node ${shellWord(cwd === clone ? 'bin/corpgrid.ts' : script)}`;
}

function currentFolder(): string {
  // The folder may have been removed.
  return ifPossible(() => process.cwd()) ?? path.sep;
}

export const CLI = cliName({
  env: process.env,
  platform: process.platform,
  cwd: currentFolder(),
  clone: IS_CLONE ? ROOT : null,
  installed: INSTALL_FOLDER,
  script: process.argv[1],
});

/** Renames the commands in the fix of an error. The coordinator and the SDK, which write many of those, cannot know the name. */
export function withCliName(fix: string, name = CLI): string {
  return fix.replaceAll(/(?<=^|`|: )corpgrid(?= )/g, () => name);
}
