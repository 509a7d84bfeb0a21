import { realpathSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

/** A shard gets its own file as a regular one in the working directory, even if the user has it elsewhere or behind a link. */
export interface MovedFile {
  readonly placed: string;
  readonly real: string;
}

export function movedFile(placed: string, location: string): MovedFile | undefined {
  const real = ifPossible(() => realpathSync(location)) ?? placed;
  return real === placed ? undefined : { placed, real };
}

/** The path beside the user's file that corresponds to one beside the shard's copy, such as that of an index. */
export function besideOriginal({ placed, real }: MovedFile, location: string): string | undefined {
  const [copy, original] = [path.parse(placed), path.parse(real)];
  if (!location.startsWith(`${copy.dir}/`) || location === placed) return undefined;
  const name = location.slice(copy.dir.length + 1);
  return path.join(original.dir, name.startsWith(copy.name) ? original.name + name.slice(copy.name.length) : name);
}
