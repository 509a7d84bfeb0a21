import { literalStartOf } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

/**
 * A browser knows only the name of a dropped file or folder, and not where it was in the project. So `b.csv` is moved to `data/b.csv` if
 * the job has that file or the pattern `data/*.csv`, and the contents of a dropped project folder are moved to the top.
 */

export interface Expected {
  /** The paths of the earlier job's files and shards. */
  readonly known: ReadonlySet<string>;
  readonly patterns: readonly string[];
  readonly getsShard: (path: string) => boolean;
}

const topNameOf = (path: string): string => path.split('/', 1).join('');
const joined = (...parts: string[]): string => parts.filter(Boolean).join('/');

export function movedPath(path: string, moves: ReadonlyMap<string, string>): string {
  const top = topNameOf(path);
  return joined(moves.get(top) ?? top, path.slice(top.length + 1));
}

/** The new place of each dropped file or folder for which exactly one place fits better than the top level. */
export function findMoves(paths: readonly string[], { known, patterns, getsShard }: Expected): Map<string, string> {
  const places = new Set([...known].flatMap((path) => [...parentsOf(path), path]));
  const byName = Map.groupBy([...places], (path) => path.slice(path.lastIndexOf('/') + 1));
  const starts = patterns.map(literalStartOf);
  const moves = new Map<string, string>();
  for (const [name, members] of Map.groupBy(paths, topNameOf)) {
    if (known.has(name)) continue;
    const visible = members.filter((path) => !path.includes('/.'));
    function scoreOf(place: string): number {
      const moved = visible.map((path) => joined(place, path.slice(name.length + 1)));
      const replaced = moved.filter((path) => known.has(path)).length;
      const fitting = moved.filter((path) => known.has(path) || getsShard(path)).length;
      // Any folder fits a pattern for folders, so a match with the names inside the dropped folder counts more.
      const familiar = moved.filter(
        (path) => known.has(path) || parentsOf(path).some((folder) => folder.length > place.length && places.has(folder)),
      );
      return place === name || 2 * fitting >= moved.length || 2 * replaced > known.size ? familiar.length * moved.length + fitting : 0;
    }
    const namesakes = byName.get(name) ?? [];
    const dissolved = members[0] === name ? [] : ['', ...starts];
    const candidates = new Set([
      name,
      ...(namesakes.length === 1 ? namesakes : []),
      ...starts.map((start) => joined(start, name)),
      ...dissolved,
    ]);
    // A folder that the job has stays, unless it is a project with a package of its own name.
    const [best, second] = Array.from(places.has(name) ? [name, ...dissolved.slice(0, 1)] : candidates, (place) => ({
      place,
      score: scoreOf(place),
    })).sort((a, b) => b.score - a.score);
    if (best && second && best.place !== name && best.score > second.score) moves.set(name, best.place);
  }
  return moves;
}
