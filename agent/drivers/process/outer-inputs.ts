import { type Dirent, readdirSync, realpathSync } from 'node:fs';

import type { Bind, OuterTree } from '#agent/sandbox/process-tree.ts';
import { outerInputsIn } from '#contract/data/outer-inputs.ts';
import { ENVIRONMENT_PATH, PROJECT_FOLDER } from '#contract/environments/built-environment.ts';
import { localViewIn } from '#contract/environments/capture.ts';
import { ifPossible } from '#runtime/errors.ts';

import type { Layer, PreparedProcess } from '../driver.ts';
import { planLayers } from './working-directory.ts';

/**
 * The files of a job's outer inputs, which the command expects outside its working directory, such as `../data`. `place` is an input's path
 * in its bundle, and `relative` the path that the command uses. The job chooses both, so `place` must be a listed file or folder, and no
 * link.
 */
export function outerTreesOf({ env, layers }: PreparedProcess): (OuterTree & { readonly layer: Layer })[] {
  const inputs = layers.filter(({ isInput }) => isInput);
  const wanted = outerInputsIn(env);
  return wanted.flatMap(([position, place, relative]) => {
    const layer = inputs[position];
    const isCovered = wanted.some(([, , other]) => relative.startsWith(`${other}/`));
    if (layer === undefined || isCovered) return [];
    const planned = planLayers([layer]).entries;
    if ((planned.get(place)?.kind ?? 'link') === 'link') return [];
    const entries = [...planned.values()].filter(({ path }) => `${path}/`.startsWith(`${place}/`));
    return { layer, place, relative, entries };
  });
}

/** Where a sandbox with mounts has `PROJECT_FOLDER` for a shard that starts like its user's command, whose project must not gain it. */
export const PYTHON_PATH = '/corpgrid/python';
/** No environment has this many commands. */
const MAX_PYTHON_MOUNTS = 1600;
const STARTUP = 'sitecustomize.py';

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
  const binds = Array.from(sources, ([target, source]) => ({ source, target })).slice(0, MAX_PYTHON_MOUNTS);
  const startup = sources.get(`${PYTHON_PATH}/${STARTUP}`);
  if (startup === undefined || environment?.layout !== 'prefix') return binds;
  // Python must also run it if a script replaces PYTHONPATH.
  const sites = sitesOf(environment.folder).map((site) => ({
    source: `${environment.folder}/${site}`,
    target: `${ENVIRONMENT_PATH}/${site}`,
  }));
  return [...binds, ...sites.map((site) => ({ ...site, added: { [STARTUP]: startup } }))];
}

/** The folder of an environment's packages, unless a mount of it or of an entry would follow a link. */
function sitesOf(folder: string): string[] {
  const entriesIn = (name: string): Dirent[] => ifPossible(() => readdirSync(`${folder}/${name}`, { withFileTypes: true })) ?? [];
  function isMountable(site: string): boolean {
    if (ifPossible(() => realpathSync(`${folder}/${site}`)) !== `${realpathSync(folder)}/${site}`) return false;
    return entriesIn(site).length <= MAX_PYTHON_MOUNTS / 2 && entriesIn(site).every((entry) => !entry.isSymbolicLink());
  }
  const names = entriesIn('lib').flatMap(({ name }) => (/^python3\.\d+t?$/.test(name) ? `lib/${name}/site-packages` : []));
  return names.filter(isMountable).slice(0, 1);
}
