import { createHash } from 'node:crypto';
import { chmodSync, lchownSync, lutimesSync } from 'node:fs';
import { setImmediate as yieldToLoop } from 'node:timers/promises';

import { secondsOf } from '#agent/sandbox/process-tree.ts';

import type { Layer } from '../driver.ts';
import { planLayers } from './working-directory.ts';

/** An overlay shows the files of its layers as they are, so they get the times, the modes and the owner that copies would have. */

/** The agent's other work runs after this many entries. */
const ENTRIES_PER_YIELD = 256;

const stamps = new WeakMap<object, WeakMap<Layer['entries'], string>>();

/** Identifies the times of a layer's entries. Only attempts with the same stamp can use one folder at once. */
export function stampOf(layer: Layer): string {
  const { entries, timeOf } = layer;
  if (timeOf === undefined) return '';
  const known = stamps.get(timeOf) ?? new WeakMap<Layer['entries'], string>();
  const times = (): string => Array.from(planLayers([layer]).entries.values(), ({ time }) => time).join(',');
  const stamp = known.get(entries) ?? createHash('sha256').update(times()).digest('hex');
  stamps.set(timeOf, known.set(entries, stamp));
  return stamp;
}

/** The times that the files of each folder have. A folder that is extracted again has a new list of entries. */
const applied = new WeakMap<Layer['entries'], { readonly stamp: string; readonly done: Promise<void> }>();

/** Returns the folders for `TreeOptions.overlay`. */
export async function prepareOverlay(layers: readonly Layer[], owner: number | undefined): Promise<string[]> {
  // The kernel refuses a folder that is listed twice.
  const distinct = layers.filter((layer, n) => n === layers.findLastIndex(({ folder }) => folder === layer.folder));
  for (const layer of distinct.map((each) => each.partOf ?? each)) {
    const stamp = stampOf(layer);
    const known = applied.get(layer.entries);
    const done = known?.stamp === stamp ? known.done : setAttributes(layer, owner);
    applied.set(layer.entries, { stamp, done });
    await done.catch((error: unknown) => {
      applied.delete(layer.entries);
      throw error;
    });
  }
  return distinct.map(({ folder }) => folder);
}

async function setAttributes(layer: Layer, owner: number | undefined): Promise<void> {
  let count = 0;
  for (const entry of planLayers([layer]).entries.values()) {
    const location = `${layer.folder}/${entry.path}`;
    const apply = (): void => {
      if (owner !== undefined) lchownSync(location, owner, owner);
      if (entry.kind !== 'link') chmodSync(location, entry.mode);
      lutimesSync(location, secondsOf(entry.time), secondsOf(entry.time));
    };
    if (layer.snapshot === undefined) apply();
    else layer.snapshot.change(entry.path, apply, secondsOf(entry.time));
    if ((count += 1) % ENTRIES_PER_YIELD === 0) await yieldToLoop();
  }
  chmodSync(layer.folder, 0o755);
}

const OVERLAY_CAUSE = 'because large inputs are an overlay. To get copies, add --env GRID_INPUTS=copies';

/** The cases in which an overlay does not behave as a local folder does (decision 0113). */
export const OVERLAY_PROBLEMS = {
  staleFolder: `a process was in an input folder when the command renamed it, and would see it as empty, ${OVERLAY_CAUSE}`,
  interrupted: `a signal may have interrupted a rename or a link, ${OVERLAY_CAUSE}`,
};
