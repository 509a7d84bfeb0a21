import { GridError, ifPossible } from '#runtime/errors.ts';
import { path, readlinkSync, realpathSync } from '#runtime/files/file-platform.ts';
import { escapeGlob } from '#runtime/files/glob.ts';

import type { Packing } from './packing.ts';
import { type FoundFile, isFolder } from './walk-files.ts';

/** Where a local input is in a shard, and what its links lead to. */

const MAX_LINKS = 40;

/** The path of `location` below `folder` with `/` between its parts; empty for the folder itself, and null if it is outside. */
export function pathBelow(folder: string, location: string): string | null {
  const relative = path.relative(folder, location);
  if (relative === '..' || relative.startsWith(`..${path.sep}`) || path.isAbsolute(relative)) return null;
  return relative.split(path.sep).join('/');
}

/** Resolves the links in a path except its last part, so that it equals the path that a walk of the parent folder finds. */
export function withRealParent(location: string): string {
  return ifPossible(() => path.join(realpathSync(path.dirname(location)), path.basename(location))) ?? location;
}

/** Where a local file or folder appears in a shard's working directory: at its relative path, or by its base name if it is outside. */
export function placeOf({ folder }: Packing, location: string): string {
  return pathBelow(folder, location) ?? pathBelow(folder, withRealParent(location)) ?? path.basename(location);
}

/** The paths that result from replacing the links in one, from the first on. */
function aliasesOf(location: string, real: string): string[] {
  const aliases: string[] = [];
  for (let alias: string | undefined = location; alias !== undefined && aliases.length < MAX_LINKS;) {
    const names: string[] = alias.split(path.sep);
    const targets = names.map((_, n) => ifPossible(() => readlinkSync(names.slice(0, n + 1).join(path.sep))));
    const at = targets.findIndex((target) => target !== undefined);
    alias = at < 0 ? undefined : path.resolve(names.slice(0, at).join(path.sep) + path.sep, targets[at] ?? '', ...names.slice(at + 1));
    aliases.push(alias ?? real);
  }
  return aliases;
}

/** Adds each pattern that passes through a link of the project again, with the real path. `root` has no links. */
export function withRealPatterns(root: string, patterns: readonly string[]): string[] {
  return patterns.flatMap((pattern) => {
    const [, negation = '', named = ''] = /^(!?)(?:\.?\/)?((?:[^/*?[\\]+\/)+)(?=.)/.exec(pattern) ?? [];
    const real = ifPossible(() => pathBelow(root, realpathSync(path.join(root, named))));
    const rest = pattern.slice(pattern.indexOf(named) + named.length);
    return typeof real !== 'string' || prefixOf(real) === named ? pattern : [pattern, `${negation}/${escapeGlob(prefixOf(real))}${rest}`];
  });
}

/** macOS has these folders behind links. */
const asTyped = (real: string): string => real.replace(/^\/private(?=\/(tmp|var|etc)\/)/, '');

/** A link must not send what `exclude` hides, and a job cannot do without its inputs. @throws GridError BAD_SPEC */
export function refuseExcludedTargets(packing: Packing, files: Iterable<Pick<FoundFile, 'path' | 'location'>>): void {
  if (!packing.options.exclude?.length) return;
  const root = realpathSync(packing.folder);
  for (const { path: name, location } of files) {
    const real = ifPossible(() => realpathSync(location)) ?? location;
    const placed = path.join(root, name);
    if (real === placed) continue;
    const end = isFolder(real) ? '/' : '';
    for (const alias of aliasesOf(ifPossible(() => realpathSync(placed)) === real ? placed : location, real)) {
      const inside = pathBelow(root, alias);
      const isNamed =
        inside === null && packing.excludesAnywhere(path.relative(asTyped(root), asTyped(alias)).replaceAll(path.sep, '/') + end);
      if (!isNamed && !packing.excludes((inside || name) + end, alias)) continue;
      const fix = `${isNamed ? 'start that pattern with / to exclude only in the project' : 'remove or narrow that exclusion to send it'}, or exclude ${name} too`;
      throw new GridError(
        'BAD_SPEC',
        `${name} ${isNamed && alias === location ? 'is' : 'leads through a link to'} ${inside ?? alias}, which is excluded`,
        { path: 'exclude', fix },
      );
    }
  }
}

export function prefixOf(place: string): string {
  return place === '' ? '' : `${place}/`;
}
