import { existsSync } from 'node:fs';
import { posix as path } from 'node:path';

import type { CommandChecks, Observed } from '#agent/sandbox/process-tree.ts';
import {
  MAX_OBSERVATIONS,
  MAX_RECORD_CHARACTERS,
  MAX_SUBJECT_LENGTH,
  type Observation,
  recordCharacters,
} from '#contract/agent/watch-record.ts';
import { type Capture, localViewIn, WORK_PATH } from '#contract/environments/capture.ts';
import {
  belongsToMachine,
  comparedListing,
  isHomeCache,
  isOnWayOrIn,
  linkedFolderOf,
  pathIn,
  surroundingsOf,
} from '#contract/environments/machine-paths.ts';
import { DEFAULT_OUT } from '#contract/jobs/results-layout.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { Layer, PreparedAttempt, PreparedProcess } from '../driver.ts';
import type { CapturedRoot } from './captured-layers.ts';
import { maskText } from './mask-secrets.ts';
import { outerTreesOf } from './outer-inputs.ts';
import { systemPatternOf } from './outside/own-system-paths.ts';
import { sharedLinksOf } from './outside/shared-links.ts';
import type { BorrowedSandbox } from './sandbox-pool.ts';
import type { WorkPlan } from './working-directory.ts';

/** Makes the record of a checked command: each use of a path whose answer does not follow from what the client has sent. */

const LOOKUPS = ['missing', 'replaced', 'created'];
const PATH_KINDS = [...LOOKUPS, 'unsent', 'deleted', 'overwritten', 'listed', 'imported'];
/** Python compares each of these files with its source. */
const BYTECODE = /\/__pycache__(\/|$)/;
/** Programs create these in a home folder before they look for their own settings. Only what is in them counts. */
const BASE_FOLDER = /^\/\.(config|local(\/share)?)$/;
/** One is enough to mark the shard. */
const MAX_STAND_INS = 500;
/** The observations that a record has in any case must fit too. */
const ROOM = { observations: MAX_OBSERVATIONS - 100, characters: MAX_RECORD_CHARACTERS - 5000 };

const stepsOf = (location: string): string[] => parentsOf(`${location}/`).slice(1);

/** The rest of a path that is in this folder: '', or a text that starts with a slash. */
function restIn(folder: string, location: string): string | undefined {
  return `${location}/`.startsWith(pathIn(folder, '')) ? location.slice(folder === '/' ? 0 : folder.length) : undefined;
}

/** Where a sandbox has the folders that stand for the user's. */
interface Places {
  readonly work: string;
  readonly home: string;
  /** False in the grade `own`, where these paths mean nothing to the user. */
  readonly hasMounts: boolean;
  /** The `linkedFolderOf` each link that leads out of the working directory. */
  readonly linkedFolders?: readonly string[];
}

function placesOf({ tree }: BorrowedSandbox): Places {
  const { PWD: work = '', HOME: home = '' } = tree.environment;
  const { workdir, tmp } = tree.files();
  return work === workdir ? { work, home: tmp, hasMounts: false } : { work, home, hasMounts: true };
}

/** Undefined for a command that is not checked. A trial has them too, so that it starts like its shard. */
export function checksOf(borrowed: BorrowedSandbox, { process }: PreparedAttempt): CommandChecks | undefined {
  const view = (borrowed.captured?.known ?? process?.trial) ? localViewIn(process?.env) : undefined;
  if (view === undefined) return undefined;
  const layers = borrowed.captured?.work ?? [];
  const { work, home } = placesOf(borrowed);
  const own = layers.flatMap(({ isOwn, entries }) => (isOwn ? entries : []));
  // An entry for a folder above the shard's file only gives that folder its mode.
  const parents = new Set(own.flatMap((entry) => parentsOf(entry.path)));
  const leaves = own.flatMap((entry) => (parents.has(entry.path) ? [] : `/${entry.path}`));
  const top = stepsOf(leaves[0] ?? '').findLast((step) => leaves.every((leaf) => restIn(step, leaf) !== undefined));
  // A link of the job replaces the copy that a shard has in the place of its own link.
  const links = borrowed.linked ?? (process?.links && borrowed.captured && sharedLinksOf(borrowed.captured));
  const ownPath = top === undefined ? '' : (links?.realOf(work + top) ?? work + top);
  return {
    system: view.scope === undefined ? '' : systemPatternOf(borrowed.captured, process),
    home,
    project: surroundingsOf(view.workdir),
    ownPath,
    attributes: (borrowed.captured?.attributes ?? []).map(([name, ...others]) => [path.resolve(work, name), ...others]),
    changeTimes: borrowed.captured?.changeTimes ?? [],
    hasUnsentInput: view.hasUnsentInput === true,
    inputType: view.inputType ?? '',
    inputBytes: view.inputBytes ?? 0,
    hasTerminal: view.hasTerminal === true,
  };
}

/** The names under which the client must compare a path of the sandbox. It has none if it cannot count. */
function namesOf(location: string, { work, home, hasMounts, linkedFolders = [] }: Places, view: Capture): string[] {
  if (view.scope === undefined) return [location];
  if (BYTECODE.test(location)) return [];
  const isAtOwnPath = work === view.workdir && work !== WORK_PATH;
  const inWork = restIn(work, location);
  if (inWork !== undefined) return [isAtOwnPath ? location : inWork.slice(1).replace(/^~/, './~') || '.'];
  const inHome = restIn(home, location);
  if (view.scope === 'project' || (isHomeCache(inHome?.slice(1) ?? '') && !isOnWayOrIn(linkedFolders, location))) return [];
  if (inHome === undefined ? isAtOwnPath : home === view.home && home !== '/tmp') return [location];
  const beside = restIn(path.dirname(work), location);
  if (inHome === undefined && beside === undefined) return [location];
  // The sandbox cannot tell `~/x` from /tmp/x, or `../x` from /x.
  return [inHome === undefined ? `..${beside}` : `~${inHome}`, ...(hasMounts ? [location] : [])];
}

/** The shards of a job share the plans, which have tens of thousands of entries. */
const FOLDERS = new WeakMap<WorkPlan, Map<string, string[]>>();

/** @param rest a folder of the plan, as `restIn` returns it */
function namesIn(plan: WorkPlan | undefined, rest: string | undefined): string[] {
  if (plan === undefined || rest === undefined) return [];
  const folders = FOLDERS.get(plan) ?? Map.groupBy(plan.entries.keys(), (name) => path.dirname(name));
  FOLDERS.set(plan, folders);
  return folders.get(rest.slice(1) || '.')?.map((name) => path.basename(name)) ?? [];
}

/** The entries that a command has started with, by their absolute paths. */
class GivenFiles {
  readonly #borrowed: BorrowedSandbox;
  readonly #workdir: string;
  /** The folders that the sandbox creates. */
  readonly #own: readonly string[];
  readonly #command: PreparedProcess | undefined;
  #standIns: ReadonlySet<string> | undefined;
  #outerFolders: ReadonlyMap<string, readonly string[]> | undefined;

  constructor(borrowed: BorrowedSandbox, { work, home }: Places, command: PreparedProcess | undefined) {
    this.#borrowed = borrowed;
    this.#command = command;
    this.#workdir = work;
    const links = borrowed.tree.files().seenAs?.filter((each) => each === borrowed.captured?.view.enteredPath) ?? [];
    const scope = borrowed.captured?.view.scope;
    const ofUser = [...(scope === undefined ? [] : [home]), ...(scope === 'user' ? ['/var/tmp'] : [])];
    this.#own = ['/tmp', '/etc', ...[work, ...links, ...ofUser].flatMap(stepsOf)];
  }

  has(location: string): boolean {
    const { shared, own, captured, linked } = this.#borrowed;
    if (location === '/' || this.#own.includes(location)) return true;
    if (location.startsWith(`${this.#workdir}/`))
      return [shared, own].some(({ entries }) => entries.has(location.slice(this.#workdir.length + 1)));
    if (
      linked !== undefined &&
      (own.entries.has(path.relative(this.#workdir, location)) || linked.tops.some((top) => `/${top.path}` === location))
    )
      return true;
    const entry = captured?.plan.entries.get(location.slice(1));
    // The root of a sandbox has only folders and links.
    return entry !== undefined && (entry.kind !== 'file' || entry.path.includes('/'));
  }

  /** Whether the user's disk keeps this path although a result does not have its deletion. */
  isUnsent(location: string): boolean {
    const name = restIn(this.#workdir, location)?.slice(1);
    const { captured, own } = this.#borrowed;
    const pathsIn = (layers: readonly Layer[] = []): string[] => layers.flatMap(({ entries }) => entries.map((entry) => entry.path));
    const sent = (): string[] => pathsIn(captured?.work.slice(captured.standIns.length)).flatMap((each) => parentsOf(`${each}/`));
    // The folder of a shard is a stand-in for the others.
    this.#standIns ??= new Set(pathsIn(captured?.standIns)).difference(new Set([...own.entries.keys(), ...sent()]));
    return name === undefined || this.#standIns.has(name);
  }

  /** The paths that the outer inputs put in each folder in or above them. */
  #foldersOfOuterInputs(): Map<string, string[]> {
    const { unplaced = [] } = this.#borrowed.tree;
    const trees = this.#command === undefined ? [] : outerTreesOf(this.#command);
    const locations = trees.flatMap(({ place, relative, entries }) => {
      const target = path.resolve(this.#workdir, relative);
      const isPlaced = !unplaced.some((tree) => tree.relative === relative);
      return isPlaced ? [...stepsOf(target), ...entries.map((entry) => target + entry.path.slice(place.length))] : [];
    });
    return Map.groupBy(locations, (location) => path.dirname(location));
  }

  /** None for a folder that the command has made. */
  listingOf(folder: string): Observation[] {
    const { shared, own, captured } = this.#borrowed;
    const inWork = restIn(this.#workdir, folder);
    const outer = inWork === undefined ? (this.#outerFolders ??= this.#foldersOfOuterInputs()).get(folder) : undefined;
    if (outer === undefined && !this.has(folder)) return [];
    const made = this.#own.flatMap((location) => (path.dirname(location) === folder ? path.basename(location) : []));
    const ofShard = namesIn(own, `/${path.relative(this.#workdir, folder)}`);
    const all = new Set([...made, ...namesIn(shared, inWork), ...ofShard, ...namesIn(captured?.plan, folder)]);
    const names = [...all].filter((name) => this.has(pathIn(folder, name)));
    const ofInputs = outer?.map((location) => path.basename(location)) ?? [];
    return [['listing', folder, sha256Of(comparedListing(folder, new Set([...names, ...ofInputs])))]];
  }
}

/** The lookups that the user's disk may answer differently, by the given folder in which they have failed. */
function lookupsOf(
  observed: readonly Observed[],
  given: GivenFiles,
  isSettled: (kind: string, top: string) => boolean,
): Map<string, Observation[]> {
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
    if (top === undefined || isSettled(kind, top) || belongsToMachine(subject) || (top !== subject && kinds.get(top) === 'created'))
      continue;
    const folder = path.dirname(top);
    lookups.set(folder, lookups.get(folder) ?? []);
    lookups.get(folder)?.push([kind, subject.length > MAX_SUBJECT_LENGTH ? top : subject, '']);
  }
  return lookups;
}

export function checkedObservations(
  everything: readonly Observed[],
  borrowed: BorrowedSandbox,
  { complete, importable, absent, view }: NonNullable<CapturedRoot['known']> & { readonly view: Capture },
  { process, checkpoints }: PreparedAttempt,
): Observation[] {
  const { captured, linked } = borrowed;
  const ends = [...(captured ? sharedLinksOf(captured).ends.values() : []), ...(linked?.outerTargets.values() ?? [])];
  const places = { ...placesOf(borrowed), linkedFolders: [...new Set(ends.flatMap((end) => linkedFolderOf(end, view.home) ?? []))] };
  const given = new GivenFiles(borrowed, places, process);
  const ofUser = (location: string): string =>
    restIn(places.work, location) === undefined ? location : view.workdir + location.slice(places.work.length);
  const image = process?.environment?.layout === 'root' ? process.environment.folder : undefined;
  // An image also has software outside the system folders, as in /opt/conda.
  const isOfImage = (location: string): boolean =>
    image !== undefined &&
    stepsOf(location)
      .slice(1, 2)
      .some((top) => !given.has(top) && existsSync(image + top));
  const counts = (location: string): boolean => namesOf(location, places, view).length > 0 && !isOfImage(location);
  // The user's folder of that name may be hidden. If the command has made it, the paths in it count instead.
  const results = `${places.work}/${DEFAULT_OUT}`;
  const hasMadeResults = view.scope !== undefined && everything.some(({ kind, subject }) => kind === 'created' && subject === results);
  const observed = everything.flatMap((each): Observed[] => {
    const { kind, subject } = each;
    if (!PATH_KINDS.includes(kind)) return [each];
    if (subject === results && hasMadeResults) return kind === 'listed' ? [{ ...each, kind: 'missing' }] : [];
    const isBase = view.scope === 'user' && BASE_FOLDER.test(restIn(places.home, subject) ?? '') && !given.has(subject);
    if (!counts(subject) || (isBase && kind !== 'listed')) return [];
    return [isBase ? { ...each, kind: 'missing' } : each];
  });
  const subjectsOf = (...kinds: string[]): string[] => [
    ...new Set(observed.flatMap(({ kind, subject }) => (kinds.includes(kind) ? subject : []))),
  ];
  const listingsOf = (folders: readonly string[]): Observation[] =>
    folders.flatMap((folder) => (complete.has(ofUser(folder)) ? [] : given.listingOf(folder)));
  const standIns = ['unsent', 'deleted', 'overwritten'].flatMap((kind) =>
    subjectsOf(kind)
      .filter((subject) => kind !== 'deleted' || given.isUnsent(subject))
      .slice(0, MAX_STAND_INS)
      .map((subject): Observation => (kind === 'overwritten' ? ['deleted', subject, kind] : [kind, subject, ''])),
  );
  const listings = listingsOf([...subjectsOf('listed'), ...subjectsOf('imported').filter((folder) => !importable.has(ofUser(folder)))]);
  // A plain job does not have the user's /tmp or home folder, so their listings always differ.
  const isOutside = (location: string): boolean => view.scope !== undefined && restIn(places.work, location) === undefined;
  const isSettled = (kind: string, top: string): boolean => absent.has(ofUser(top)) || (kind === 'replaced' && isOutside(top));
  const lookups = [...lookupsOf(observed, given, isSettled)].sort((a, b) => b[1].length - a[1].length);
  const facts = observed.flatMap(({ kind, subject }): Observation[] => {
    if (kind === 'listed') return subject === places.work ? [[kind, '.', '']] : [];
    if (kind === 'source' || kind === 'text') return [[kind, path.relative(places.work, subject).replace(/^~/, './~'), '']];
    if (kind === 'unfound' || kind === 'packages') return view.scope === 'user' ? [[kind, subject, '']] : [];
    return ['refused', 'incomplete', 'denied', 'connection', 'input', 'terminal', 'listening', 'untouched', 'discarded'].includes(kind)
      ? [[kind, ofUser(subject), '']]
      : [];
  });
  const all = [...facts, ...standIns, ...listings, ...lookups.flatMap(([, own]) => own)];
  const size = { observations: all.length, characters: recordCharacters(all) };
  // If there is no room for all lookups, the listing of a folder stands for those in it.
  const kept = lookups.flatMap(([folder, own]) => {
    if (own.length < 2 || (size.observations <= ROOM.observations && size.characters <= ROOM.characters)) return own;
    if (isOutside(folder)) facts.push(['incomplete', 'bound', '']);
    const listing = isOutside(folder) ? [] : listingsOf([folder]);
    size.observations += listing.length - own.length;
    size.characters += recordCharacters(listing) - recordCharacters(own);
    return listing;
  });
  const named = [...standIns, ...listings, ...kept].flatMap(([kind, location, detail]) =>
    // The digest of a listing is that of one folder.
    namesOf(location, places, view)
      .slice(0, kind === 'listing' ? 1 : undefined)
      .map((name): Observation => [kind, name, detail]),
  );
  const isReportable = (subject: string): boolean => !subject.includes('\ufffd') && maskText(subject, process?.secrets ?? []) === subject;
  const hasCopies = captured?.hasCopies === true || (process?.links !== undefined && (linked === undefined || linked.hasCopies));
  return [
    ['checked', view.workdir.slice(0, MAX_SUBJECT_LENGTH).toWellFormed(), ''],
    ...(checkpoints?.from === undefined ? [] : [['incomplete', 'resumed', ''] satisfies Observation]),
    ...(hasCopies ? [['incomplete', 'link', ''] satisfies Observation] : []),
    ...[...facts, ...named].map((each): Observation => (isReportable(each[1]) ? each : ['incomplete', 'name', ''])),
  ];
}
