import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';

import { PATTERNS } from '../file-rules/patterns.ts';
import { isPackageSource, isSecretFile, isSecretName, START_BYTES } from '../file-rules/secrets.ts';
import { askGit } from '../pack/workdir/user-setup.ts';
import type { CaptureBase } from './capture-base.ts';
import { cacheName } from './capture-list.ts';

/** Git's objects have the contents of every file that was ever added, also of those that a job excludes or withholds. */

const OBJECT = /^(.*?)(?:[/\\]lfs)?[/\\]objects[/\\](?:pack|[\da-f]{2})[/\\]/;
const ALL_COMMITS = ['--all', '--reflog'];
const CHANGES = ['-m', '--root', '--no-renames', '--no-show-signature', '--format=', '--raw', '--no-abbrev', '-z'];
/** A file's new object and its path, as `log` and `ls-files --stage` print them. */
const VERSION = /([\da-f]{40,64}) (?:[AMT]\0|\d\t)([^\0]+)/g;
const LOOSE = /(?<!lfs)[/\\]objects[/\\]([\da-f]{2})[/\\]([\da-f]+)$/;

/** `isSecret` is judged only if the path looks secret. */
type Version = readonly [object: string, name: string, isSecret: boolean];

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

function versionsOf(repository: string, listing: string): Version[] {
  const found = new Map(Array.from(listing.matchAll(VERSION), ([, object = '', name = '']) => [object + name, { object, name }]));
  return Array.from(found.values(), ({ object, name }) => {
    const text = isSecretName(name) && !isPackageSource(name) ? askIn(repository, 'cat-file', 'blob', object) : undefined;
    return [object, name, text !== undefined && isSecretFile(name, text.slice(0, START_BYTES))];
  });
}

/** The small files that were added but never committed. They have no names. */
function unreachableIn(repository: string, committed: readonly Version[]): Version[] {
  const known = new Set(committed.map(([object]) => object));
  const all = askIn(repository, 'cat-file', '--batch-all-objects', '--batch-check', '--unordered') ?? '';
  return Array.from(all.matchAll(/^(\w+) blob (\d+)$/gm)).flatMap(([, object = '', size]): Version[] => {
    const text = known.has(object) || Number(size) > START_BYTES ? undefined : askIn(repository, 'cat-file', 'blob', object);
    return text !== undefined && isSecretFile('', text) ? [[object, `object ${object.slice(0, 10)}`, true]] : [];
  });
}

/** The files of all commits. Undefined if git cannot list them. */
function committedIn(repository: string): Version[] | undefined {
  const scan = cacheName('history', repository, PATTERNS);
  const packs = ifPossible(() => readdirSync(path.join(repository, 'objects/pack')).join());
  const tips = askIn(repository, 'rev-list', '--no-walk', ...ALL_COMMITS);
  const known = ifPossible(() => JSON.parse(readScan(scan) ?? '') as { tips: string; packs?: string; versions: Version[] });
  if (known?.tips === tips && known?.packs === packs) return known?.versions;
  const listing = tips === undefined ? undefined : askIn(repository, 'log', ...ALL_COMMITS, ...CHANGES);
  if (listing === undefined) return undefined;
  const committed = versionsOf(repository, listing);
  const versions = [...committed, ...unreachableIn(repository, committed)];
  writeScan(scan, JSON.stringify({ tips, packs, versions }));
  return versions;
}

/** The local paths of the excluded and secret-looking files in these files of a repository's objects. Undefined if they are unknown. */
export function withheldIn(
  repository: string,
  files: readonly string[],
  { workdir, disk, secrets, sent }: CaptureBase,
): string[] | undefined {
  const top = workTreeOf(repository, workdir);
  const committed = committedIn(repository);
  if (committed === undefined) return undefined;
  const loose = new Set(files.map((location) => LOOSE.exec(location)?.slice(1).join('')));
  const hasPack = loose.has(undefined);
  const all = [...committed, ...versionsOf(repository, askGit(top, 'ls-files', '--stage', '-z') ?? '')];
  const byPath = Map.groupBy(
    all.filter(([object]) => hasPack || loose.has(object)),
    ([, name]) => path.join(top, name),
  );
  function isWithheld(location: string): boolean {
    if (disk.excluded.has(location)) return true;
    if (secrets.isNamed(location)) return false;
    return byPath.get(location)?.some(([, , isSecret]) => isSecret) === true || (!sent.has(location) && secrets.hasAt(location));
  }
  const outermost = (location: string): string =>
    parentsOf(location).find((each) => each.length > top.length && disk.excluded.has(each)) ?? location;
  return [...new Set([...byPath.keys()].filter(isWithheld).map(outermost))];
}
