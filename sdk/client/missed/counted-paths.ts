import { statSync } from 'node:fs';
import path from 'node:path';

import { isHomeCache, isOnWayOrIn, isSystemPath, surroundingsOf } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';
import { isSecretPath } from '#runtime/secrets/looks-secret.ts';

import { pathBelow } from '../pack/find-inputs.ts';
import type { JobOrigin } from '../pack/job-origin.ts';

/** What running programs keep in /tmp for each other. */
const OF_PROCESSES = /^\/tmp\/(hsperfdata_[^/]+|\.X11-unix|\.X\d+-lock|pytest-of-[^/]+|node-compile-cache|v8-compile-cache-\d+)(\/|$)/;
/** Python compares each of these files with its source. */
const BYTECODE = /(^|[/\\])__pycache__([/\\]|$)/;

/** The hidden folders of a home folder that hold programs and libraries. */
export const INSTALLED = new RegExp(
  [
    /local\/(bin|lib(x?32|64|exec)?|include|share\/(uv|pipx|pnpm|fnm|mise|gem|virtualenvs|mamba))|(conda|mamba)\/envs|(virtual|v)envs?|pixi/,
    /cache\/pypoetry|nvm|volta|bun|deno|npm-global|node_modules|cargo|rustup|(py|rb|pl|nod)env|rvm|gem|asdf|sdkman|julia(up)?|ghcup|opam|linuxbrew/,
  ]
    .map(({ source }) => `^\\.(${source})(/|$)`)
    .join('|'),
);

const isEmpty = (location: string): boolean => ifPossible(() => statSync(location).size) === 0;

/** Whether a plain job must get the user's answer for this path. docs/jobs/local-result.md has the list of what does not count. */
export function counts(location: string, origin: JobOrigin, home: string): boolean {
  const { scope, root, isBare, declares, hasSystem = false, replaced = [] } = origin;
  if (scope === undefined) return true;
  if (BYTECODE.test(location) || OF_PROCESSES.test(location) || origin.movedLibraries?.includes(location)) return false;
  if (replaced.some((prefix) => pathBelow(prefix, location) !== null)) return hasSystem;
  if (declares === 'npm' && location.split(path.sep).includes('node_modules')) return false;
  const inHome = pathBelow(home, location);
  const isHidden = inHome !== null && /(^|\/)\./.test(inHome);
  // If the project is the home folder, its hidden paths are still the user's settings.
  if (pathBelow(root, location) !== null && !(isHidden && pathBelow(root, home) !== null)) return !isBare;
  if (scope === 'project') return false;
  if (inHome === null) return hasSystem || !isSystemPath(location) || pathBelow(surroundingsOf(root), location) !== null;
  if (isOnWayOrIn(origin.linkedFolders ?? [], location)) return true;
  // Software has modules such as token.py, so there only `SecretFiles` decides.
  if (isHomeCache(inHome) || (inHome.startsWith('.') && !INSTALLED.test(inHome) && isSecretPath(`${inHome}/`) && !isEmpty(location)))
    return false;
  return !isHidden || (declares === undefined && process.platform === 'linux');
}
