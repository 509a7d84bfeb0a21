import { z } from 'zod';

/** The symbolic links through which a user's disk leads to a shard's own files. A sandbox with the user's paths creates them again. */

const MAX_DEPTH = 40;
const PathText = z.string().regex(/^[^\0]+$/);

/** Each link's absolute path, which leads through no other link, and its target. Empty if a table's row has no room for them. */
export const InputLinks = z.array(z.tuple([PathText, PathText]));
export type InputLinks = z.infer<typeof InputLinks>;

/**
 * Returns the real path of an absolute one, or undefined after too many links.
 *
 * @param targetOf gets each step without links above it, and returns its target if it is a link
 */
export function followLinks(location: string, targetOf: (step: string) => string | undefined): string | undefined {
  const names = location.split('/').reverse();
  let real = '';
  let depth = 0;
  for (let name = names.pop(); name !== undefined; name = names.pop()) {
    if (name === '..') real = real.slice(0, Math.max(0, real.lastIndexOf('/')));
    if (['', '.', '..'].includes(name)) continue;
    const target = targetOf(`${real}/${name}`);
    if (target === undefined) real += `/${name}`;
    else if ((depth += 1) > MAX_DEPTH) return undefined;
    else names.push(...target.split('/').reverse());
    if (target?.startsWith('/')) real = '';
  }
  return real || '/';
}
