import type { OuterTree } from '#agent/sandbox/process-tree.ts';
import { outerInputsIn } from '#contract/data/outer-inputs.ts';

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
