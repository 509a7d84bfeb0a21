import { posix as path } from 'node:path';

import type { Observed } from '#agent/sandbox/process-tree.ts';
import {
  MAX_OBSERVATIONS,
  MAX_RECORD_CHARACTERS,
  MAX_SUBJECT_LENGTH,
  type Observation,
  recordCharacters,
} from '#contract/agent/watch-record.ts';
import { belongsToMachine, comparedListing } from '#contract/environments/machine-paths.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { PreparedAttempt } from '../driver.ts';
import type { CapturedRoot } from './captured-layers.ts';
import { maskText } from './mask-secrets.ts';
import type { BorrowedSandbox } from './sandbox-pool.ts';

/** Makes the record of a checked command: each use of a path whose answer does not follow from what the client has sent. */

const LOOKUPS = ['missing', 'replaced', 'created'];
/** One is enough to mark the shard. */
const MAX_STAND_INS = 500;
/** The observations that a record has in any case must fit too. */
const ROOM = { observations: MAX_OBSERVATIONS - 100, characters: MAX_RECORD_CHARACTERS - 5000 };

const stepsOf = (location: string): string[] => parentsOf(`${location}/`).slice(1);

/** The entries that a command has started with, by their absolute paths. */
class GivenFiles {
  readonly #borrowed: BorrowedSandbox;
  readonly #workdir: string;
  /** The folders that the sandbox creates. */
  readonly #own: readonly string[];
  #names: Map<string, string[]> | undefined;

  constructor(borrowed: BorrowedSandbox) {
    this.#borrowed = borrowed;
    this.#workdir = borrowed.tree.environment['PWD'] ?? '';
    this.#own = ['/tmp', '/etc', ...stepsOf(this.#workdir)];
  }

  has(location: string): boolean {
    const { shared, own, captured } = this.#borrowed;
    if (location === '/' || this.#own.includes(location)) return true;
    if (location.startsWith(`${this.#workdir}/`))
      return [shared, own].some(({ entries }) => entries.has(location.slice(this.#workdir.length + 1)));
    const entry = captured?.plan.entries.get(location.slice(1));
    // The root of a sandbox has only folders and links.
    return entry !== undefined && (entry.kind !== 'file' || entry.path.includes('/'));
  }

  listingOf(folder: string): Observation {
    const { shared, own, captured } = this.#borrowed;
    const below = (top: string, plan = shared): string[] => Array.from(plan.entries.keys(), (name) => `${top}/${name}`);
    this.#names ??= Map.groupBy(
      new Set([...this.#own, ...below(this.#workdir), ...below(this.#workdir, own), ...below('', captured?.plan)]),
      (location) => path.dirname(location),
    );
    const names = (this.#names.get(folder) ?? []).filter((location) => this.has(location)).map((location) => path.basename(location));
    return ['listing', folder, sha256Of(comparedListing(folder, names))];
  }
}

/** The lookups that the user's disk may answer differently, by the given folder in which they have failed. */
function lookupsOf(observed: readonly Observed[], given: GivenFiles, absent: ReadonlySet<string>): Map<string, Observation[]> {
  const kinds = new Map<string, string>();
  for (const { kind, subject } of observed) {
    if (!LOOKUPS.includes(kind)) continue;
    // A file that was both looked for and written counts as created.
    kinds.set(subject, (kinds.get(subject) ?? kind) === kind ? kind : 'created');
  }
  const lookups = new Map<string, Observation[]>();
  for (const [subject, kind] of kinds) {
    const top = stepsOf(subject).find((step) => !given.has(step));
    // If the command has made `top`, that observation stands for all below it.
    if (top === undefined || absent.has(top) || belongsToMachine(subject) || (top !== subject && kinds.get(top) === 'created')) continue;
    const folder = path.dirname(top);
    lookups.set(folder, lookups.get(folder) ?? []);
    lookups.get(folder)?.push([kind, subject.length > MAX_SUBJECT_LENGTH ? top : subject, '']);
  }
  return lookups;
}

export function checkedObservations(
  observed: readonly Observed[],
  borrowed: BorrowedSandbox,
  { complete, importable, absent }: NonNullable<CapturedRoot['known']>,
  { process, checkpoints }: PreparedAttempt,
): Observation[] {
  const given = new GivenFiles(borrowed);
  const subjectsOf = (...kinds: string[]): string[] => [
    ...new Set(observed.flatMap(({ kind, subject }) => (kinds.includes(kind) ? subject : []))),
  ];
  const listingsOf = (folders: readonly string[]): Observation[] =>
    folders.flatMap((folder) => (complete.has(folder) || !given.has(folder) ? [] : [given.listingOf(folder)]));
  const standIns = subjectsOf('unsent')
    .slice(0, MAX_STAND_INS)
    .map((subject): Observation => ['unsent', subject, '']);
  const listings = listingsOf([...subjectsOf('listed'), ...subjectsOf('imported').filter((folder) => !importable.has(folder))]);
  const lookups = [...lookupsOf(observed, given, absent)].sort((a, b) => b[1].length - a[1].length);
  const all = [...standIns, ...listings, ...lookups.flatMap(([, own]) => own)];
  const size = { observations: all.length, characters: recordCharacters(all) };
  // If there is no room for all lookups, the listing of a folder stands for those in it.
  const kept = lookups.flatMap(([folder, own]) => {
    if (own.length < 2 || (size.observations <= ROOM.observations && size.characters <= ROOM.characters)) return own;
    const listing = listingsOf([folder]);
    size.observations += listing.length - own.length;
    size.characters += recordCharacters(listing) - recordCharacters(own);
    return listing;
  });
  const isReportable = (subject: string): boolean => !subject.includes('\ufffd') && maskText(subject, process?.secrets ?? []) === subject;
  return [
    ['checked', '', ''],
    ...(checkpoints?.from === undefined ? [] : [['incomplete', 'resumed', ''] satisfies Observation]),
    ...observed.flatMap(({ kind, subject }): Observation[] => (kind === 'refused' || kind === 'incomplete' ? [[kind, subject, '']] : [])),
    ...[...standIns, ...listings, ...kept].map((each): Observation => (isReportable(each[1]) ? each : ['incomplete', 'name', ''])),
  ];
}
