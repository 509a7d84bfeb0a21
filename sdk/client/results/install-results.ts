import { chmodSync, lstatSync, mkdirSync, symlinkSync, utimesSync } from 'node:fs';
import path from 'node:path';

import { unverifiedTest } from '#contract/api/shard-reports.ts';
import { failedName, placesAmong, type PlacingShard, RECORDS, type SavedEntry, type ShardEntry } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';
import { storedPaths } from '#runtime/files/windows-names.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

import { fileExistsError } from './folder-history.ts';
import { type FreePlaces, keyOf } from './place-outputs.ts';
import type { StagedEntry, StagedFiles } from './shard-output.ts';

/** Chooses the place of everything that a download has staged, and moves it there. */

export interface StagedShard {
  readonly entry: ShardEntry;
  /** The shard was accepted, but the grid has lost a part of its result. */
  readonly isLost: boolean;
  readonly stdout?: { readonly name: string; readonly staged: string; readonly sha256: string } | undefined;
  /** The files of its result, or those that it left when it failed. */
  readonly files?: StagedFiles | undefined;
}

/** With the name under which this system can store it. */
type NamedEntry = StagedEntry & { readonly name: string };

export type PlacedEntry = NamedEntry & SavedEntry & { readonly isRelocated: boolean };

export interface PlacedShard extends StagedShard {
  readonly placed: readonly PlacedEntry[];
}

export function differsIn({ entry: { attachment } }: StagedShard): (path: string) => boolean {
  return unverifiedTest(attachment?.kind === 'files' ? attachment : undefined);
}

/** @throws the error of `refuse` if a shard's own folder is taken too */
export async function placeShards(
  shards: readonly StagedShard[],
  free: FreePlaces,
  refuse: (name: string) => Error,
): Promise<PlacedShard[]> {
  const named = shards.map((shard) => {
    const entries = shard.files?.entries ?? [];
    const paths = entries.map((entry) => entry.path);
    const stored = storedPaths(paths, process.platform);
    const placing = { shard: shard.entry.shard, stdout: shard.stdout?.name, file: shard.entry.input.file, differs: differsIn(shard) };
    return { shard, placing, entries: entries.map((entry) => ({ ...entry, name: stored(entry.path) })) };
  });
  // The places of declared outputs must not depend on their contents, because scripts read them.
  const mergesEqual = shards.some(({ entry }) => entry.attachment?.kind === 'files');
  const accepted = named.flatMap(({ shard, placing, entries }) => (shard.entry.output === null ? [] : { ...placing, entries }));
  const placesOf = placesAmong(accepted, keyOf, mergesEqual);

  function place(shard: StagedShard, placing: PlacingShard, entry: NamedEntry): PlacedEntry {
    const isFolder = entry.type === 'folder';
    const isFailed = shard.entry.output === null;
    const { plain, collides, own } = placesOf(placing, entry);
    if (!isFailed) for (const name of [entry.name, plain]) free.vacate(name);
    if (!isFailed && !collides && !free.plantsHidden(plain) && free.take(plain, isFolder))
      return { ...entry, savedAs: plain, isRelocated: false };
    const savedAs = isFailed ? failedName(shard.entry.shard, entry.name) : own;
    if (!free.take(savedAs, isFolder)) throw refuse(savedAs);
    return { ...entry, savedAs, isRelocated: !isFailed };
  }

  const placedShards: PlacedShard[] = [];
  for (const { shard, placing, entries } of named) {
    await shareEventLoop();
    if (shard.stdout !== undefined && !free.take(shard.stdout.name)) throw refuse(shard.stdout.name);
    placedShards.push({ ...shard, placed: entries.map((entry) => place(shard, placing, entry)) });
  }
  return placedShards;
}

/** Moves the files to their free places. Folders get their modes before any file is in them. */
export async function moveFiles(folder: string, job: string, shards: readonly PlacedShard[]): Promise<void> {
  const made = new Set<string>();
  for (const { placed } of shards) {
    const modes = new Map(placed.flatMap((entry) => (entry.type === 'folder' ? [[entry.name, entry.mode] as const] : [])));
    for (const { type, name, savedAs } of placed)
      for (const each of parentsOf(type === 'folder' ? `${savedAs}/` : savedAs)) {
        const mode = modes.get(each.slice(savedAs.length - name.length));
        if (!made.has(each) || mode !== undefined) makeFolder(folder, job, each, mode);
        made.add(each);
      }
  }
  // All outputs get the same time. Otherwise `make` would rebuild a file that happened to be downloaded before its sources.
  const now = new Date();
  // Some network shares refuse this. The file is complete anyway.
  const setTime = (name: string): void => ifPossible(() => utimesSync(path.join(folder, name), now, now));
  setTime(RECORDS.shards);
  const moves = shards.flatMap(({ stdout, placed }) => [
    ...(stdout === undefined ? [] : [[stdout.name, stdout.staged] as const]),
    ...placed.flatMap((entry) => (entry.type === 'file' ? [[entry.savedAs, entry.staged] as const] : [])),
  ]);
  for (const [name, staged] of new Map(moves)) {
    const target = path.join(folder, name);
    // Names that differ only in letter case can be one file here.
    if (lstatSync(target, { throwIfNoEntry: false }) !== undefined) throw fileExistsError(folder, name, job);
    await shareEventLoop();
    renameSync(staged, target);
    setTime(name);
  }
}

/** Links are created last, so that nothing is written through one, and so that a system that refuses them gets everything else. */
export function createLinks(folder: string, shards: readonly PlacedShard[]): void {
  const links = shards.flatMap(({ placed }) => placed.filter((entry) => entry.type === 'link'));
  for (const [name, target] of new Map(links.map((link) => [link.savedAs, link.target]))) symlinkSync(target, path.join(folder, name));
}

/** A folder that exists gains no permission. Its owner keeps all, so that a later download can write there. */
function makeFolder(folder: string, job: string, name: string, mode: number | undefined): void {
  const location = path.join(folder, name);
  const stats = lstatSync(location, { throwIfNoEntry: false });
  if (stats === undefined) mkdirSync(location);
  else if (!stats.isDirectory()) throw fileExistsError(folder, name, job);
  if (mode !== undefined) chmodSync(location, (mode & (stats?.mode ?? mode)) | 0o700);
}
