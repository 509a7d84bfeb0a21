import { comparePaths, foldedName, parentsOf } from './relative-path.ts';

/** The file names that Windows refuses or cannot tell apart. The Python client has the same rules in _files/names.py. Browser-safe. */

const REFUSED = /[<>:"|?*\\]|[. ]$/g;
/** Matches before a reserved device name such as `nul` or `com1`, with or without an extension. */
const DEVICE = /^(?=(con(in\$|out\$)?|prn|aux|nul|(com|lpt)[\d¹²³]) *(\.|$))/i;

/**
 * The path under which a system stores each of these files. On Windows, `_` replaces a forbidden character and precedes the name of a
 * device. Of names that are then equal apart from case, the first keeps its name on Windows and macOS, and the next becomes `NAME (2).EXT`.
 * Names that needed no change come first, and then the order is that of their bytes.
 */
export function storedPaths(paths: readonly string[], system: string): (path: string) => string {
  if (system !== 'win32' && system !== 'darwin') return (path) => path;
  const nameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
  const allowed = (name: string): string => (system === 'win32' ? name.replaceAll(REFUSED, '_').replace(DEVICE, '_') : name);
  const rank = (path: string): number => 2 * parentsOf(path).length + Number(allowed(nameOf(path)) !== nameOf(path));
  const all = Array.from(new Set(paths.flatMap((path) => [...parentsOf(path), path])), (path) => ({ path, rank: rank(path) }));
  const stored = new Map<string, string>();
  /** The paths in use, case-folded, each with the highest N that a duplicate got as `NAME (N)`. */
  const taken = new Map<string, number>();
  for (const { path } of all.sort((a, b) => a.rank - b.rank || comparePaths(a.path, b.path))) {
    const parent = stored.get(parentsOf(path).at(-1) ?? '');
    const wanted = (parent === undefined ? '' : `${parent}/`) + allowed(nameOf(path));
    let uniquePath = wanted;
    let number = taken.get(foldedName(wanted)) ?? 1;
    while (taken.has(foldedName(uniquePath))) uniquePath = wanted.replace(/(?<=[^/])(\.[^./]*)?$/, ` (${++number})$1`);
    taken.set(foldedName(uniquePath), 1).set(foldedName(wanted), number);
    stored.set(path, uniquePath);
  }
  return (path) => stored.get(path) ?? path;
}

/** Why Windows cannot have all these files under their own names, or null. */
export function windowsNamesProblem(paths: readonly string[]): string | null {
  const stored = storedPaths(paths, 'win32');
  const path = paths.find((each) => stored(each) !== each);
  if (path === undefined) return null;
  const why = storedPaths([path], 'win32')(path) === path ? 'differs from another only in case' : 'is not allowed there';
  return `Windows cannot store ${JSON.stringify(path)}, whose name ${why}: rename it`;
}
