import { readdirSync, realpathSync, statSync } from 'node:fs';

import type { Bind } from '#agent/sandbox/process-tree.ts';
import {
  ENVIRONMENT_PATH,
  MAX_PYTHON_COMMANDS,
  PROJECT_FOLDER,
  PYTHON_PACKAGES,
  PYTHON_STARTUP,
} from '#contract/environments/built-environment.ts';
import { localViewIn } from '#contract/environments/capture.ts';
import { ifPossible } from '#runtime/errors.ts';

import type { Layer, PreparedProcess } from '../driver.ts';

/** A shard that starts like its user's command has `PROJECT_FOLDER` outside the project, which must not gain it. */

/** Where a sandbox with mounts has that folder. */
export const PYTHON_PATH = '/corpgrid/python';

export function isPythonLayer({ entries }: Layer): boolean {
  return [entries[0], entries.at(-1)].every((entry) => entry?.path.startsWith(`${PROJECT_FOLDER}/`));
}

/** The layers that such a sandbox puts at `PYTHON_PATH`. A session saves its working directory as it was submitted. */
export function pythonLayersOf(command: PreparedProcess | undefined, hasMounts: boolean): Layer[] {
  const isMoved = hasMounts && process.platform === 'linux' && localViewIn(command?.env)?.scope === 'user' && !command?.session;
  return isMoved ? (command?.layers.filter(isPythonLayer) ?? []) : [];
}

/** The mounts that merge these layers, which share no entry but the folder of their commands. A mount would follow a link. */
export function pythonBinds(layers: readonly Layer[], environment: PreparedProcess['environment']): Bind[] {
  const sources = new Map<string, string>();
  for (const { folder, entries } of layers)
    for (const { path } of entries.filter(({ type }) => type === 'file')) {
      const [name = path] = /^[^/]+\/(bin\/)?[^/]+/.exec(path) ?? [];
      sources.set(name.replace(PROJECT_FOLDER, PYTHON_PATH), `${folder}/${name}`);
    }
  // The client refuses more commands. A sandbox with too many mounts would count as a failure of its machine.
  const binds = Array.from(sources, ([target, source]) => ({ source, target })).slice(0, 2 * MAX_PYTHON_COMMANDS);
  const source = sources.get(`${PYTHON_PATH}/${PYTHON_STARTUP}`);
  if (source === undefined || environment?.layout !== 'prefix') return binds;
  const top = realpathSync(environment.folder);
  const mountPoints = (ifPossible(() => readdirSync(`${top}/lib`)) ?? [])
    .map((name) => `lib/${name}/site-packages`)
    .filter((site) => PYTHON_PACKAGES.test(site))
    .map((site) => `${site}/${PYTHON_STARTUP}`)
    .filter((file) => ifPossible(() => realpathSync(`${top}/${file}`) === `${top}/${file}` && statSync(`${top}/${file}`).isFile()));
  return [...binds, ...mountPoints.map((file) => ({ source, target: `${ENVIRONMENT_PATH}/${file}` }))];
}
