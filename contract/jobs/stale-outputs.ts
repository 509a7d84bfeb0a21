import { literalOf } from '#runtime/files/glob.ts';

import type { JobSpec } from './job-spec.ts';
import { declaredBy } from './results-layout.ts';

/** Among files with equal times, a build tool takes an old target for up to date. This finds the outputs that may be such targets. */

/** An entry of a file set. Only files have a hash. */
export interface GivenFile {
  readonly path: string;
  readonly sha256?: string;
}

const BUILD_FILE = /(^|\/)([Mm]akefile|GNUmakefile|build\.ninja|Snakefile|Rakefile|[^/]+\.(mk|smk))$/;

const BUILD_TOOL = /(?:^|[\s;&|(/])(g?make|ninja|snakemake|rake|cmake --build)(?=$|[\s;&|)])/;
const REBUILDS = /\s(-s?Bs?|--always-make|--forceall|--build-all|clean|--clean-first)\b/;

function causeOf({ fileTimes, received }: Pick<JobSpec, 'fileTimes' | 'received'>): string {
  if ((fileTimes ?? received?.times) !== undefined) return 'The outputs of one shard of an earlier job all have the same modification time';
  return 'All files have the same modification time (the job was submitted without file times, or has too many files)';
}

/**
 * A warning for a command that starts a build tool among files with equal times. A stale target need not be an output, as in `make test`.
 */
export function equalTimesWarning(spec: JobSpec): string | null {
  const hasFiles = spec.bundles !== undefined || ('table' in spec.shards && spec.shards.table.placeFiles === true);
  const receivesEqual = spec.received !== undefined && spec.received.times === undefined;
  const command = [spec.run ?? []].flat().join(' ');
  const tool = BUILD_TOOL.exec(command)?.[1];
  if (spec.fileTimes !== undefined || !(hasFiles || receivesEqual) || tool === undefined || REBUILDS.test(command)) return null;
  return `${causeOf({})}, so ${tool} takes any uploaded target for up to date. If there is one, remove it or force the rebuild (make -B)`;
}

/** Takes the files that a shard delivered, and returns a warning or null. */
type Check = (delivered: readonly GivenFile[]) => string | null;

/**
 * @param shared the files of all shards that have equal times. A later one replaces an earlier one
 * @returns for a shard's output patterns and its own files with equal times: a check, or null if no output can be stale
 */
export function staleOutputCheck(
  spec: Pick<JobSpec, 'fileTimes' | 'received'>,
  shared: readonly GivenFile[],
): (patterns: readonly string[], own: readonly GivenFile[]) => Check | null {
  const hashes = new Map(shared.map(({ path, sha256 }) => [path, sha256]));
  const isBuild = (files: readonly GivenFile[]): boolean => files.some(({ path }) => BUILD_FILE.test(path));
  // A file such as docs/Makefile says nothing about the command.
  const isSharedBuild = isBuild(shared.filter(({ path }) => !path.includes('/')));
  /** Most jobs have the same patterns in all shards. */
  let last = { key: '', matches: [] as string[] };

  return (patterns, own) => {
    const given = new Map(own.map(({ path, sha256 }) => [path, sha256]));
    const hashOf = (path: string): string | undefined => given.get(path) ?? hashes.get(path);
    const named = patterns.flatMap((pattern) => literalOf(pattern) ?? []).filter((path) => hashOf(path) !== undefined);
    // A wildcard or a folder skips files that were not written. Outside a build those are plain inputs.
    let matched: string[] = [];
    if (isSharedBuild || isBuild(own)) {
      const isDeclared = declaredBy(patterns);
      const matching = (files: readonly GivenFile[]): string[] =>
        files.flatMap(({ path, sha256 }) => (sha256 !== undefined && !BUILD_FILE.test(path) && isDeclared(path) ? path : []));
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
      return `the declared output ${JSON.stringify(stale)} ${what}. ${causeOf(spec)}, so a tool such as make may have taken it for up to date: remove it first, or force the rebuild (make -B)`;
    };
  };
}

/** Whether `equalTimesWarning` judges the command. */
export function startsBuildTool({ run = [] }: Pick<JobSpec, 'run'>): boolean {
  return BUILD_TOOL.test([run].flat().join(' '));
}
