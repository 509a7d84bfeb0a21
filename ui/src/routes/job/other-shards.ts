import type { JobObservation } from '#contract/agent/watch-record.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

/** The files of the first shards of a job with a file for each. `patterns` stand for those of the others, if there are any. */
export interface ShardInputs {
  readonly files: readonly string[];
  readonly patterns: readonly string[];
}

/** The paths that a shard missed, and the folders that it listed, where a local run would have found the inputs of other shards. */
export function usesOfOtherShards(observations: readonly JobObservation[], { files, patterns }: ShardInputs): string[] {
  if (files.length < 2) return [];
  const folders = new Set(files.flatMap((file) => parentsOf(file)));
  const known = new Set([...files, ...folders]);
  const fits = globMatcher(patterns);
  if (files.some((file) => !file.includes('/'))) folders.add('.');
  const used = observations.flatMap(({ kind, subject }) => {
    const path = subject.replace(/^(\.\/)+(?=.)|(?<=.)\/\.?$/g, '');
    if (kind === 'listed') return folders.has(path) ? (path === '.' ? '*' : `${path}/*`) : [];
    return (kind === 'missing' || kind === 'unsent') && !path.startsWith('/') && (known.has(path) || fits(path)) ? path : [];
  });
  return [...new Set(used)];
}
