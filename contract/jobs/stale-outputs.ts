import { globMatcher, literalOf } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { JobSpec } from './job-spec.ts';

/** Among files with equal times, a build tool takes an old target for up to date. This finds the outputs that may be such targets. */

/** An entry of a file set. Only files have a hash. */
export interface GivenFile {
  readonly path: string;
  readonly sha256?: string;
}

const BUILD_FILE = /(^|\/)([Mm]akefile|GNUmakefile|build\.ninja|Snakefile|Rakefile|[^/]+\.(mk|smk))$/;

/** Takes the files that a shard delivered, and returns a warning or null. */
type Check = (delivered: readonly GivenFile[]) => string | null;

/**
 * @param shared the files of all shards that have equal times. A later one replaces an earlier one
 * @returns for a shard's output patterns and its own files with equal times: a check, or null if no output can be stale
 */
export function staleOutputCheck(
  spec: Pick<JobSpec, 'cache' | 'fileTimes'>,
  shared: readonly GivenFile[],
): (patterns: readonly string[], own: readonly GivenFile[]) => Check | null {
  const hashes = new Map(shared.map(({ path, sha256 }) => [path, sha256]));
  const isBuild = (files: readonly GivenFile[]): boolean => files.some(({ path }) => BUILD_FILE.test(path));
  const isSharedBuild = isBuild(shared);
  /** Most jobs have the same patterns in all shards. */
  let last = { key: '', matches: [] as string[] };
  const cause =
    spec.fileTimes !== undefined
      ? 'The outputs of earlier jobs all have the same modification time'
      : `All files had the same modification time (${spec.cache === true ? 'as always with --cache' : 'the job was submitted without times, or the grid has older agents'})`;

  return (patterns, own) => {
    const given = new Map(own.map(({ path, sha256 }) => [path, sha256]));
    const hashOf = (path: string): string | undefined => given.get(path) ?? hashes.get(path);
    const named = patterns.flatMap((pattern) => literalOf(pattern) ?? []).filter((path) => hashOf(path) !== undefined);
    // A wildcard or a folder skips files that were not written. Outside a build those are plain inputs.
    let matched: string[] = [];
    if (isSharedBuild || isBuild(own)) {
      const matches = patterns.some((pattern) => literalOf(pattern) === '') ? () => true : globMatcher(patterns);
      const matching = (files: readonly GivenFile[]): string[] =>
        files.flatMap(({ path, sha256 }) =>
          sha256 !== undefined && !BUILD_FILE.test(path) && [path, ...parentsOf(path)].some(matches) ? path : [],
        );
      if (last.key !== patterns.join('\0')) last = { key: patterns.join('\0'), matches: matching(shared) };
      matched = [...last.matches, ...matching(own)];
    }
    if (named.length + matched.length === 0) return null;
    return (delivered) => {
      const now = new Map(delivered.map(({ path, sha256 }) => [path, sha256]));
      const same = named.find((path) => now.get(path) === hashOf(path));
      const stale = same ?? matched.find((path) => !now.has(path));
      if (stale === undefined) return null;
      const what = same === undefined ? 'was not written, and so is not collected' : 'came back unchanged';
      return `the declared output ${JSON.stringify(stale)} ${what}. ${cause}, so a tool such as make may have taken it for up to date: remove it first, or force the rebuild (make -B)`;
    };
  };
}
