import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';
import { isPackageSource, isSecretFile, START_BYTES, textOf } from '#runtime/secrets/looks-secret.ts';
import { PATTERNS } from '#runtime/secrets/patterns.ts';

import { askGit, runGit } from '../pack/workdir/user-setup.ts';
import type { CaptureBase } from './capture-base.ts';
import { cacheName } from './capture-list.ts';

/** Git's objects have the contents of every file that was ever added, also of those that a job excludes or withholds. */

const OBJECT = /^(.*?)(?:[/\\]lfs)?[/\\]objects[/\\](?:pack|[\da-f]{2})[/\\]/;
const ALL_COMMITS = ['--all', '--reflog'];
const CHANGES = ['-m', '--root', '--no-renames', '--no-show-signature', '--format=', '--raw', '--no-abbrev', '-z'];
/** A file's new object and its path, as `log` and `ls-files --stage` print them. */
const VERSION = /([\da-f]{40,64}) (?:[AMT]\0|\d\t)([^\0]+)/g;
const LOOSE = /(?<!lfs)[/\\]objects[/\\]([\da-f]{2})[/\\]([\da-f]+)$/;

/** Git prints a larger file by itself, so that it can be stopped after the start. */
const MAX_BATCHED_BYTES = 4 * MIB;
const BATCH_BYTES = 64 * MIB;

type Version = readonly [object: string, name: string];

interface History {
  /** A digest of the newest commits, the packs and the index. */
  readonly state: string;
  readonly versions: readonly Version[];
  readonly secrets: readonly Version[];
}

const askIn = (repository: string, ...words: string[]): string | undefined => askGit(repository, '--git-dir=.', ...words);

/** Those of these files that hold objects, by their git folder. */
export function byRepository(locations: readonly string[]): Map<string, string[]> {
  const groups = Map.groupBy(locations, (location) => OBJECT.exec(location)?.[1] ?? '');
  return new Map([...groups].filter(([folder]) => folder !== '' && existsSync(path.join(folder, 'HEAD'))));
}

/** That of a submodule is in its settings, and the project may be a further work tree. */
function workTreeOf(repository: string, project: string): string {
  const [common = '', top = ''] = askGit(project, 'rev-parse', '--git-common-dir', '--show-toplevel')?.split('\n') ?? [];
  const isOfProject = path.resolve(project, common) === repository;
  return path.resolve(repository, isOfProject ? top : askIn(repository, 'config', 'core.worktree')?.trimEnd() || '..');
}

function versionsOf(listing: string): Version[] {
  const found = new Map(Array.from(listing.matchAll(VERSION), ([, object = '', name = '']) => [object + name, [object, name] as const]));
  return [...found.values()];
}

/** Those of these versions that look secret. Undefined if git cannot read them. */
function secretsAmong(repository: string, versions: readonly Version[], sizes: ReadonlyMap<string, number>): Version[] | undefined {
  const { large = [], small = [] } = Object.groupBy(
    versions.filter(([, name]) => !isPackageSource(name)),
    ([object]) => ((sizes.get(object) ?? 0) > MAX_BATCHED_BYTES ? 'large' : 'small'),
  );
  const secrets: Version[] = [];
  for (const [object, name] of large) {
    const bytes = runGit(repository, ['--git-dir=.', 'cat-file', 'blob', object], '', START_BYTES);
    if (bytes === undefined) return undefined;
    if (isSecretFile(name, textOf(bytes.subarray(0, START_BYTES)))) secrets.push([object, name]);
  }
  let total = 0;
  const batches = Map.groupBy(small, ([object]) => Math.floor((total += sizes.get(object) ?? 0) / BATCH_BYTES));
  for (const batch of batches.values()) {
    const bytes = runGit(repository, ['--git-dir=.', 'cat-file', '--batch'], batch.map(([object]) => `${object}\n`).join(''));
    if (bytes === undefined) return undefined;
    let end = -1;
    for (const [object, name] of batch) {
      // Each has a line with its name and size, its contents, and a line break.
      const start = bytes.indexOf('\n', end + 1) + 1;
      end = start + (sizes.get(object) ?? 0);
      if (isSecretFile(name, textOf(bytes.subarray(start, Math.min(end, start + START_BYTES))))) secrets.push([object, name]);
    }
  }
  return secrets;
}

/** Undefined if git cannot list it. Each version is read once. */
function historyOf(repository: string, staged: string): History | undefined {
  const scan = cacheName('git history', repository, PATTERNS);
  const packs = ifPossible(() => readdirSync(path.join(repository, 'objects/pack')));
  const state = cacheName(askIn(repository, 'rev-list', '--no-walk', ...ALL_COMMITS), packs, staged);
  const earlier = ifPossible(() => JSON.parse(readScan(scan) ?? '') as History);
  if (earlier?.state === state) return earlier;
  const changes = askIn(repository, 'log', ...ALL_COMMITS, ...CHANGES);
  const objects = askIn(repository, 'cat-file', '--batch-all-objects', '--batch-check', '--unordered');
  if (changes === undefined || objects === undefined) return undefined;
  const sizes = new Map(Array.from(objects.matchAll(/^(\w+) blob (\d+)$/gm), ([, object = '', size]) => [object, Number(size)]));
  const committed = versionsOf(`${changes}\0${staged}`).filter(([object]) => sizes.has(object));
  const named = new Set(committed.map(([object]) => object));
  // Files that were added and then dropped have no names.
  const versions = committed.concat([...sizes.keys()].filter((id) => !named.has(id)).map((id) => [id, `object ${id.slice(0, 10)}`]));
  const known = new Set(earlier?.versions.map(String));
  const added = secretsAmong(
    repository,
    versions.filter((each) => !known.has(String(each))),
    sizes,
  );
  if (added === undefined) return undefined;
  const history = { state, versions, secrets: [...(earlier?.secrets.filter(([object]) => sizes.has(object)) ?? []), ...added] };
  writeScan(scan, JSON.stringify(history));
  return history;
}

/** The local paths of the excluded and secret-looking files in these files of a repository's objects. Undefined if they are unknown. */
export function withheldIn(repository: string, files: readonly string[], { workdir, disk, secrets }: CaptureBase): string[] | undefined {
  const top = workTreeOf(repository, workdir);
  const history = historyOf(repository, askGit(top, 'ls-files', '--stage', '-z') ?? '');
  if (history === undefined) return undefined;
  const loose = new Set(files.map((location) => LOOSE.exec(location)?.slice(1).join('')));
  const hasPack = loose.has(undefined);
  const locationsOf = (versions: readonly Version[]): Set<string> =>
    new Set(versions.flatMap(([object, name]) => (hasPack || loose.has(object) ? path.join(top, name) : [])));
  const all = locationsOf([...history.versions, ...history.secrets]);
  const secret = locationsOf(history.secrets);
  const isWithheld = (location: string): boolean => disk.excluded.has(location) || (secret.has(location) && !secrets.isNamed(location));
  const outermost = (location: string): string =>
    parentsOf(location).find((each) => each.length > top.length && disk.excluded.has(each)) ?? location;
  return [...new Set([...all].filter(isWithheld).map(outermost))];
}
