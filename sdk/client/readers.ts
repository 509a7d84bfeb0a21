import { realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { type AccessEntry, accessListOf, TAG } from '#runtime/os/access-list.ts';

import { pathBelow, withRealParent } from './pack/find-inputs.ts';

/** Who may have access to a file besides its owner: everyone, or some users and groups, such as `user:1000` and `group:50`. */
export type Readers = 'everyone' | ReadonlySet<string>;

export const NOBODY: Readers = new Set();

/** Those who are among both. */
export function commonReaders(a: Readers, b: Readers): Readers {
  if (a === 'everyone') return b;
  return b === 'everyone' ? a : a.intersection(b);
}

const isUser = ({ tag }: AccessEntry): boolean => tag === TAG.owner || tag === TAG.user;
const nameOf = (entry: AccessEntry): string => `${isUser(entry) ? 'user' : 'group'}:${entry.id}`;

/** Those to whom the list gives the permission `needed`. */
function permittedBy(list: readonly AccessEntry[], needed: number): Readers {
  const mask = list.find(({ tag }) => tag === TAG.mask)?.permissions ?? needed;
  const isPermitted = ({ tag, permissions }: AccessEntry): boolean => (permissions & needed & (tag === TAG.owner ? needed : mask)) !== 0;
  if (list.every(isPermitted)) return 'everyone';
  // A user who is refused may be a member of any group.
  const refusesUser = list.some((entry) => entry.tag === TAG.user && !isPermitted(entry));
  const named = list.filter((entry) => isUser(entry) || (!refusesUser && entry.tag < TAG.mask));
  return new Set(named.filter(isPermitted).map(nameOf));
}

/** The list without the permissions of those who are not among `readers`. */
export function limitedTo(list: readonly AccessEntry[], readers: Readers): AccessEntry[] {
  const stays = (entry: AccessEntry): boolean =>
    readers === 'everyone' || entry.tag === TAG.owner || entry.tag === TAG.mask || (entry.tag !== TAG.others && readers.has(nameOf(entry)));
  return list.map((entry) => (stays(entry) ? entry : { ...entry, permissions: 0 }));
}

/** Who can read all `sources`. Their folders count too, except those that also protect `target`. */
export function readersOf(sources: readonly string[], target: string): Readers {
  const realOf = (file: string): string => ifPossible(() => realpathSync(file)) ?? withRealParent(path.resolve(file));
  const home = path.dirname(realOf(target));
  const places = new Set(sources.map(realOf));
  let readers: Readers = 'everyone';
  for (const place of places) {
    const found = ifPossible(() => statSync(place));
    if (found === undefined) return NOBODY;
    readers = commonReaders(readers, permittedBy(accessListOf(place, found), found.isDirectory() ? 0o1 : 0o4));
    if (pathBelow(path.dirname(place), home) === null) places.add(path.dirname(place));
  }
  return readers;
}
