import { realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

import { pathBelow, withRealParent } from './pack/find-inputs.ts';

/** Who may have access to a file besides its owner: everyone, nobody, or the group with this id. */
export type Readers = 'everyone' | 'nobody' | number;

/** Those who are among both. */
export function commonReaders(a: Readers, b: Readers): Readers {
  if (a === 'everyone') return b;
  return b === 'everyone' || a === b ? a : 'nobody';
}

/** Who can read all `sources`. Their folders count too, except those that also protect `target`. */
export function readersOf(sources: readonly string[], target: string): Readers {
  const realOf = (file: string): string => ifPossible(() => realpathSync(file)) ?? withRealParent(path.resolve(file));
  const home = path.dirname(realOf(target));
  const places = new Set(sources.map(realOf));
  let readers: Readers = 'everyone';
  for (const place of places) {
    const found = ifPossible(() => statSync(place));
    if (found === undefined) return 'nobody';
    const needed = found.isDirectory() ? 0o1 : 0o4;
    if ((found.mode & needed) === 0) readers = commonReaders(readers, (found.mode & (needed << 3)) === 0 ? 'nobody' : found.gid);
    if (pathBelow(path.dirname(place), home) === null) places.add(path.dirname(place));
  }
  return readers;
}
