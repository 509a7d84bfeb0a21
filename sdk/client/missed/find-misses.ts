import path from 'node:path';

import { RECORDS } from '#contract/jobs/results-layout.ts';
import type { JobObservation } from '#contract/agent/watch-record.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { sharedPattern } from '../file-rules/patterns.ts';
import { isPackageFile, isSecretPath } from '../file-rules/secrets.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { Listings, stemOf } from './listings.ts';
import type { LocalFile } from './local-disk.ts';
import type { Miss, Place, Surroundings, Weight } from './miss.ts';

/** Finds the files of this machine that the shards of a job without a capture looked for in vain, or would have seen in a listing. */

const CACHE = sharedPattern('toolCache');
const MACHINE_STATE = sharedPattern('machineState');
export const SYSTEM_PATH = sharedPattern('systemPath');
/** In a sandbox, any number of `..` leads from the working directory to the root. */
const LEVELS_ABOVE = ['..', '../..', '../../..'];

export class MissFinder {
  readonly #surroundings: Surroundings;
  readonly #observations: readonly JobObservation[];
  readonly #listings: Listings;
  /** The local folder of each input that has another path in the shard, keyed by `movedKeyOf` of that path. */
  readonly #moved: ReadonlyMap<string, string>;
  readonly #isOutput: (name: string) => boolean;
  readonly #usesGit: boolean;
  /** The folders of the working directory that a shard has created. */
  readonly #made: ReadonlySet<string>;

  constructor(observations: readonly JobObservation[], surroundings: Surroundings) {
    const { moved, outputs } = surroundings.origin;
    this.#surroundings = surroundings;
    this.#observations = observations;
    this.#listings = new Listings(observations, surroundings);
    this.#moved = new Map(moved.map(([place, location]) => [movedKeyOf(place), path.dirname(location)]));
    this.#isOutput = globMatcher(outputs);
    this.#made = new Set(observations.flatMap(({ kind, subject }) => (kind === 'made' ? subject : [])));
    this.#usesGit = observations.some(({ kind, subject }) => kind === 'started' && path.posix.basename(subject) === 'git');
  }

  /** Each file once, with the observation that says most about it. */
  all(): Miss[] {
    const ofKinds = (...kinds: string[]): JobObservation[] => this.#observations.filter(({ kind }) => kinds.includes(kind));
    const misses = new Map<string, Miss>();
    for (const miss of [
      ...ofKinds('missing', 'created', 'shadowed').flatMap((each) => this.#missOf(each, each.subject) ?? []),
      ...ofKinds('listed', 'imported').flatMap((each) => this.#unlisted(each)),
    ]) {
      const earlier = misses.get(miss.location);
      if (earlier === undefined || (earlier.isDoubtful && !miss.isDoubtful)) misses.set(miss.location, miss);
    }
    return [...misses.values()];
  }

  /** The missing paths that were not looked up. Programs try many in the home folder, which is often on a server. */
  onNetwork(): string[] {
    const missing = this.#observations.filter(({ kind, subject }) => kind === 'missing' && !SYSTEM_PATH.test(subject));
    const isUnchecked = ({ area, location }: Place): boolean => area !== 'home' && this.#surroundings.disk.isRemote(location);
    return missing.flatMap(({ subject }) => this.#placesOf(subject).find(isUnchecked)?.name ?? []);
  }

  /** The local paths that may correspond to a path that a shard looked for. */
  #placesOf(subject: string): Place[] {
    const { origin, home } = this.#surroundings;
    // Of the paths with `..`, only a parent folder and a short name in one, such as `../lib`, are looked up.
    if (/^(\.\.\/){0,3}(\.\.|(?<=\/)[a-z]{3,4})$/.test(subject))
      return [{ area: 'above', name: subject, location: path.resolve(origin.root, subject) }];
    if (subject.split('/').includes('..') || subject.includes('//') || (path.sep !== '/' && /[\\:]/.test(subject))) return [];
    const at = (area: Place['area'], name: string, ...parts: string[]): Place => ({
      area,
      name,
      location: path.resolve(path.join(...parts)),
    });
    const absolute = (name: string): Place[] => (path.sep === '/' ? [at('absolute', name, name)] : []);
    if (subject.startsWith('~/')) return [at('home', subject, home, subject.slice(1)), ...absolute(`/tmp${subject.slice(1)}`)];
    if (subject.startsWith('/'))
      return [...absolute(subject), ...LEVELS_ABOVE.map((up) => at('above', up + subject, origin.root, up, subject))];
    const name = path.posix.normalize(subject);
    const beside = this.#moved.get(movedKeyOf(name));
    return [
      ...(beside === undefined ? [] : [at('moved', name, beside, path.posix.basename(name))]),
      at('project', name, origin.root, name),
    ];
  }

  #missOf(observation: JobObservation, subject: string): Miss | undefined {
    const { disk, origin } = this.#surroundings;
    // Some programs keep their downloads among the caches, and fail without them.
    const isDownload = observation.failed && /(^~|^\/.*)\/\.cache\/[^/]+$/.test(subject);
    if ((CACHE.test(subject) && !isDownload) || MACHINE_STATE.test(subject)) return undefined;
    const place = this.#placesOf(subject).find(({ location }) => disk.find(location) !== undefined);
    const file = place && disk.find(place.location);
    // A file that appeared after the job was packed could not have been sent.
    if (place === undefined || file === undefined || Math.min(file.stats.birthtimeMs, file.stats.mtimeMs) > origin.packedAt + 1)
      return undefined;
    const weight = this.#weightOf({ ...place, ...file }, observation);
    if (weight === 'none') return undefined;
    const isSecret = isSecretPath(place.name) && !isPackageFile(place.name);
    return { ...place, ...file, observation, isSecret, isDoubtful: weight === 'doubtful' };
  }

  #weightOf({ area, name, location, stats }: Place & LocalFile, { kind, failed }: JobObservation): Weight {
    const { disk, origin } = this.#surroundings;
    const has = (entry: string): boolean => disk.find(path.join(location, entry)) !== undefined;
    const isResult = origin.outFolders.some((folder) => pathBelow(folder, location) !== null) || has(RECORDS.shards);
    if (kind !== 'missing' && (isResult || has('pyvenv.cfg') || has('CACHEDIR.TAG'))) return 'none';
    const parents = area === 'project' ? parentsOf(name) : [];
    const isTagged = (folder: string): boolean => disk.find(path.join(origin.root, folder, 'CACHEDIR.TAG')) !== undefined;
    // A program that only makes sure that a folder exists, and finds it empty, has probably lacked its contents.
    const isFilled = kind === 'missing' || kind === 'created' || this.#listings.hadFileBeside(name) || parents.some(isTagged);
    if (!failed && isFilled && [...parents, name].some((each) => this.#made.has(each))) return stats.isDirectory() ? 'none' : 'doubtful';
    // Compiled Python files have the absolute path of their source, which a traceback or a warning tries to quote.
    if (area === 'absolute' && name.endsWith('.py') && has('../__pycache__') && !failed) return 'doubtful';
    if (origin.software === 'image' && SYSTEM_PATH.test(name)) return 'none';
    if (kind === 'created') return stats.isDirectory() ? 'none' : 'doubtful';
    if (/(^|\/)\.git\w*(\/|$)/.test(name)) return this.#usesGit && area !== 'home' ? 'likely' : 'doubtful';
    const isHomeOrSystem = area === 'home' || (area === 'absolute' && (SYSTEM_PATH.test(name) || name.lastIndexOf('/') === 0));
    if (isHomeOrSystem && stats.isDirectory() && (/^~\/\.(config|local(\/\w+)?)$/.test(name) || disk.namesIn(location).length === 0))
      return 'none';
    // Libraries try many optional settings.
    if (failed) return /^\/(etc|var)\//.test(name) ? 'doubtful' : 'likely';
    // The job's environment provides the packages.
    if (/(^|\/)node_modules(\/|$)/.test(name)) return 'none';
    return this.#isOutput(name) || (isHomeOrSystem && (area === 'absolute' || stats.isDirectory())) ? 'doubtful' : 'likely';
  }

  /** The entries of a listed folder that no shard had. */
  #unlisted(observation: JobObservation): Miss[] {
    const { disk, origin } = this.#surroundings;
    const { subject, detail } = observation;
    if (/^[/~]/.test(subject)) return [];
    const prefix = subject === '.' ? '' : `${path.posix.normalize(subject)}/`;
    const folders = this.#placesOf(`${subject}/entry`).map(({ location }) => path.dirname(location));
    if (prefix === '') for (const [key, folder] of this.#moved) if (key.startsWith('./')) folders.push(folder);
    const names = [...new Set(folders)].flatMap((folder) => disk.namesIn(folder));
    // For a large folder, `detail` has only the number of entries. If the local folder has as many, none was missing.
    if (detail === String(names.filter((name) => !name.startsWith('.')).length)) return [];
    return names.flatMap((name) => {
      const miss = this.#listings.had(prefix + name) ? undefined : this.#missOf(observation, prefix + name);
      // Otherwise the file was sent, and the command has removed it.
      const isUnsent =
        miss !== undefined && (origin.isBare || miss.area === 'moved' || this.#surroundings.omissionOf(miss.name) !== undefined);
      const weight = isUnsent ? this.#listings.weightOf(miss) : 'none';
      return miss === undefined || weight === 'none' ? [] : { ...miss, isDoubtful: miss.isDoubtful || weight === 'doubtful' };
    });
  }
}

/** Equal for paths in a shard that probably come from one local folder: their folder, or at the top level `./` and their stem. */
function movedKeyOf(place: string): string {
  return place.includes('/') ? path.posix.dirname(place) : `./${stemOf(place)}`;
}
