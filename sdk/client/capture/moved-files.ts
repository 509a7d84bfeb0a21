import { existsSync, realpathSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

/** An input that a shard has as a regular file in its working directory, although the user has it elsewhere or behind a link. */
export interface MovedFile {
  readonly placed: string;
  readonly real: string;
  /** The highest folder above `placed` that the user does not have, or else its own folder. */
  readonly top: string;
}

export function movedFile(placed: string, location: string): MovedFile | undefined {
  const real = ifPossible(() => realpathSync(location)) ?? placed;
  if (real === placed) return undefined;
  return { placed, real, top: parentsOf(placed).find((folder) => folder !== '' && !existsSync(folder)) ?? path.dirname(placed) };
}

/** The path beside the user's file that corresponds to one beside the shard's copy, such as that of an index. */
export function besideOriginal({ placed, real, top }: MovedFile, location: string): string | undefined {
  const copy = path.parse(placed);
  const original = path.parse(real);
  if (!`${location}/`.startsWith(`${top}/`) || location === placed) return undefined;
  const name = path.relative(copy.dir, location);
  return path.join(original.dir, name.startsWith(copy.name) ? original.name + name.slice(copy.name.length) : name);
}
