import { accessSync, constants, type Stats } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import { type Observation, RECORD_PAGE_SHARDS, type ShardRecord } from '#contract/agent/watch-record.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { belongsToMachine, comparedListing, mayBeOwnSystemPath } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { findLocale, LOCALES } from '#runtime/os/locale-files.ts';
import type { Mounts } from '#runtime/os/mounts.ts';

import { retrying } from '../follow.ts';
import type { GridClient } from '../grid-client.ts';
import { counts } from '../missed/counted-paths.ts';
import { isProgramPath, isSystemLibrary, mayAnswer, programOnPath, systemModules } from '../missed/local-system.ts';
import { UsedSources } from '../missed/used-sources.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { repositoryOf } from '../pack/git-ignore.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { appliedOf, productsIn } from '../sessions/applied-record.ts';
import { type CheckedShard, type Difference, isRemarkable, REPAIRABLE } from './checked-shard.ts';
import { besideOriginal, movedFile } from './moved-files.ts';
import { SecretFiles } from './secret-files.ts';
import { isOrdinary, UserDisk } from './user-disk.ts';

/**
 * Compares the records of shards with the user's machine. Every difference counts, except for what belongs to the machine and what is
 * outside the job's scope (decision 0113).
 */

type CheckedReport = Pick<ShardReport, 'shard' | 'seconds' | 'output' | 'device' | 'inheritedFrom'>;

/**
 * `remote`: the path is on a network drive. `silent`: the standard input has had neither data nor an end. `saved`: the file is newer than the job.
 * `modules`: the path is one of `JobOrigin.unsentPythonPaths`.
 */
const UNCOMPARED = ['remote', 'silent', 'saved', 'modules'] as const;
type Found = Difference | (typeof UNCOMPARED)[number] | undefined;

const PATH_KINDS = ['missing', 'created', 'replaced', 'unsent', 'listing'];

/** Programs create their folders there before they look for settings, so an empty one changes nothing. */
const SETTINGS_FOLDER = /^\.(config|local)(\/|$)/;

const differenceAt = (kind: Difference['kind'], location: string): Difference => ({ kind, location, named: location });

function subjectsOf(observations: readonly Observation[], wanted: Observation[0]): string[] {
  return observations.flatMap(([kind, subject]) => (kind === wanted ? subject : []));
}

export class ShardChecker {
  readonly disk: UserDisk;
  readonly #origin: JobOrigin;
  readonly #originals: ReadonlyMap<string, string>;
  readonly #secrets = new SecretFiles([], []);
  readonly #known = new Map<string, Found>();
  readonly #home: string;
  readonly #sources: UsedSources;
  /** The links of the project, by their real paths. */
  #linkEnds: ReadonlyMap<string, string> | undefined;
  #products: ReadonlySet<string> | undefined;
  #systemModules: ReadonlyMap<string, string> | undefined;

  constructor(origin: JobOrigin, home = homedir(), mounts?: Mounts) {
    this.#origin = origin;
    this.#originals = new Map(origin.moved);
    this.#home = home;
    this.disk = new UserDisk(origin.root, home, origin.outFolders, mounts, origin.exclude);
    for (const name of [...(origin.outerLinks ?? []), ...this.#originals.keys()])
      this.disk.excluded.addLinksTo(path.resolve(origin.root, name));
    this.#sources = new UsedSources(origin, this.disk);
  }

  /** Returns those of these consecutive shards of which there is something to say. */
  async checkPage(
    client: Pick<GridClient, 'shardRecords'>,
    job: string,
    reports: readonly CheckedReport[],
    signal?: AbortSignal,
  ): Promise<CheckedShard[]> {
    const checked: CheckedShard[] = [];
    // `--apply` has checked such shards, and has then changed the disk.
    const sources = new Set([job, ...reports.flatMap(({ inheritedFrom }) => inheritedFrom ?? [])]);
    const applied = new Set([...sources].filter((id) => appliedOf(id)?.writer === id));
    const isApplied = ({ inheritedFrom = job }: CheckedReport): boolean => applied.has(job) || applied.has(inheritedFrom);
    for (let at = 0; at < reports.length; at += RECORD_PAGE_SHARDS) {
      const page = reports.slice(at, at + RECORD_PAGE_SHARDS);
      const records = await retrying(() => client.shardRecords(job, page[0]?.shard ?? 0, signal), signal);
      await this.prepare(records.flatMap(({ observations }) => observations));
      checked.push(
        ...page
          .filter((report) => !isApplied(report))
          .map((report) =>
            this.check(
              report,
              records.filter(({ shard }) => shard === report.shard),
            ),
          ),
      );
    }
    return checked.filter(isRemarkable);
  }

  /** Call it with the observations of records before `check` gets these. */
  prepare(observations: readonly Observation[]): Promise<void> {
    return this.#sources.readArchives(subjectsOf(observations, 'text'));
  }

  /** A shard with a result is judged by its successful attempts, and any other by its failed ones. */
  check({ shard, seconds, output, device }: CheckedReport, records: readonly Omit<ShardRecord, 'shard'>[]): CheckedShard {
    const failed = output === null;
    const counted = records.filter((record) => record.failed === failed && record.observations.some(([kind]) => kind === 'checked'));
    const observations = counted.flatMap((record) => record.observations);
    const found = new Set(observations.map((each) => this.#differenceOf(each)));
    // The loader goes on to the machine's own library. One that it finds nowhere is reported as software.
    const isOfMachine = ({ kind, location }: Difference): boolean =>
      !failed && kind !== 'software' && this.#origin.scope === 'user' && !this.#origin.hasSystem && isSystemLibrary(location);
    const differences = [
      ...[...found].filter((each) => typeof each === 'object').filter((each) => !isOfMachine(each)),
      ...this.#beside(shard, observations),
      ...(found.has('modules') ? this.#importedFolders(observations) : []),
      ...(counted.length === 0 && failed ? [] : this.#named(observations)),
    ];
    const isRepairable = ({ kind }: Difference): boolean => REPAIRABLE.some((each) => each === kind);
    const isRecorded = failed || counted.some((record) => record.device === device);
    const gaps = subjectsOf(observations, 'incomplete');
    const incomplete = gaps.find((gap) => this.#matters(gap, observations)) ?? UNCOMPARED.find((gap) => found.has(gap));
    return {
      shard,
      seconds,
      failed,
      misses: differences.filter(isRepairable),
      withheld: differences.filter((each) => !isRepairable(each)),
      gap: isRecorded ? incomplete : 'unrecorded',
    };
  }

  /** Whether this gap in a record can hide a difference from this machine. */
  #matters(gap: string, observations: readonly Observation[]): boolean {
    const { root, scope } = this.#origin;
    if (gap === 'sources') return this.#searchesSources(observations);
    return gap !== 'repository' || (scope !== 'project' && repositoryOf(path.dirname(root)) !== null);
  }

  #searchesSources(observations: readonly Observation[]): boolean {
    return this.#packagesOf(observations).length > 0 || (this.#origin.withheldVariables?.length ?? 0) > 0;
  }

  #packagesOf(observations: readonly Observation[]): string[] {
    return this.#origin.scope === 'user' && this.#origin.software === 'machine' ? subjectsOf(observations, 'packages') : [];
  }

  /** The withheld variables and the system's Python packages that the command or its sources name, and that the shard lacked. */
  #named(observations: readonly Observation[]): Difference[] {
    if (!this.#searchesSources(observations)) return [];
    const packages = this.#packagesOf(observations);
    const { variables, modules } = this.#sources.needsOf(subjectsOf(observations, 'source'), subjectsOf(observations, 'text'));
    const present = new Set(packages.flatMap((subject) => subject.slice(subject.indexOf('\n') + 1).split('/')));
    const absent = packages.length === 0 ? [] : modules.filter((name) => !present.has(name));
    const software = absent.flatMap((name) => (this.#systemModules ??= systemModules(this.disk)).get(name) ?? []);
    return [...variables.map((name) => differenceAt('variable', name)), ...software.map((location) => differenceAt('software', location))];
  }

  /** Python lists each folder of its path whether or not it needs it, so only an import shows that. */
  #importedFolders(observations: readonly Observation[]): Difference[] {
    const modules = new Set(['sitecustomize', ...this.#sources.needsOf(subjectsOf(observations, 'source'), []).modules]);
    const lacked = subjectsOf(observations, 'missing').filter((folder) => this.#origin.unsentPythonPaths?.includes(folder));
    const isImported = (folder: string): boolean => this.disk.namesIn(folder).some((name) => modules.has(name.replace(/\..*/, '')));
    return lacked.filter(isImported).map((folder) => differenceAt('software', folder));
  }

  /** No repair can put these where the shard looks for them. */
  #beside(shard: number, observations: readonly Observation[]): Difference[] {
    const { root, shardFiles, inputs, scope } = this.#origin;
    const hasCopy = scope === 'project' || observations.some(([kind, subject]) => kind === 'incomplete' && subject === 'link');
    const isAtOwnPath = (name: string): boolean =>
      !hasCopy && this.disk.find(path.join(root, name))?.real === this.disk.find(this.#originals.get(name) ?? path.join(root, name))?.real;
    const lookups = observations.filter(([kind]) => kind === 'missing' || kind === 'listing');
    const own = lookups.length === 0 || isAtOwnPath(shardFiles[shard] ?? '') ? undefined : shardFiles[shard];
    const names = [own ?? [], scope === undefined ? [] : inputs].flat().filter((name) => name === own || this.#originals.has(name));
    return (lookups.length === 0 ? [] : names).flatMap((name) => {
      const placed = path.join(root, name);
      const moved = movedFile(placed, this.#originals.get(name) ?? placed);
      return (moved === undefined ? [] : lookups).flatMap(([kind, subject]): Difference[] => {
        const named = this.#locate(subject);
        const location = moved && named && this.disk.find(named) === undefined ? besideOriginal(moved, named) : undefined;
        if (named === undefined || location === undefined || location === moved?.real) return [];
        const isSupplied = (input: string): boolean => {
          const rest = pathBelow(path.join(root, input), named);
          return rest !== null && this.disk.find(path.join(this.#originals.get(input) ?? root, rest))?.real === location;
        };
        if (kind === 'listing' && inputs.some(isSupplied)) return [];
        // Of a shared input, only an index or the like counts, because its folder may be any.
        if (name !== own && !named.startsWith(path.join(path.dirname(placed), `${path.parse(placed).name}.`))) return [];
        const isMissed = kind === 'listing' ? this.disk.namesIn(location).length > 1 : this.disk.find(location) !== undefined;
        return isMissed ? [{ kind: 'beside', location, named }] : [];
      });
    });
  }

  #differenceOf(observation: Observation): Found {
    const key = observation.join('\0');
    if (!this.#known.has(key)) this.#known.set(key, this.#compare(observation));
    return this.#known.get(key);
  }

  #compare([kind, subject, detail]: Observation): Found {
    const { root, scope, needsOwnFile, emptyInput, hidesDownloads } = this.#origin;
    if (kind === 'input') return emptyInput === 'empty' ? undefined : (emptyInput ?? differenceAt(kind, ''));
    if (kind === 'terminal') return differenceAt(kind, '');
    if (kind === 'listed') return hidesDownloads ? differenceAt('listing', root) : undefined;
    if (kind === 'deleted') return this.#deletedAt(subject);
    if (kind === 'untouched') return needsOwnFile === true ? differenceAt(kind, '') : undefined;
    if (kind === 'connection') return scope !== 'project' && mayAnswer(subject, this.disk) ? differenceAt(kind, subject) : undefined;
    if (kind === 'unfound') return scope === 'user' ? this.#softwareAt(subject) : undefined;
    const named = PATH_KINDS.includes(kind) ? this.#locate(subject) : undefined;
    if (named === undefined || belongsToMachine(named)) return undefined;
    if (kind === 'missing' && this.#isInOwnTmp(named)) return differenceAt('variable', 'TMPDIR');
    const exclusion = this.disk.excluded.matchOf(named);
    const isDoubtful = exclusion === 'name' && kind === 'missing' && counts(named, this.#origin, this.#home);
    if (exclusion !== undefined) return isDoubtful && this.disk.find(named) !== undefined ? differenceAt('excluded', named) : undefined;
    // A script that names a program of the active environment, or activates it, needs that environment itself.
    const [built] = scope === 'user' && !this.#origin.hasSystem ? (this.#origin.replaced ?? []) : [];
    const isReplaced = built !== undefined && pathBelow(path.join(built, 'bin'), named);
    if (isReplaced && kind === 'missing' && this.disk.find(named) !== undefined) return differenceAt('software', named);
    const inProject =
      ['missing', 'unsent'].includes(kind) && this.disk.find(named) && this.#secrets.hasAt(named) ? this.#nameInProject(named) : undefined;
    if (inProject !== undefined) return differenceAt('secret', inProject);
    if (kind === 'unsent' || counts(named, this.#origin, this.#home)) return this.#compareEntry(kind, named, detail);
    // A sandbox reports such a path only if a link or a search path names it. Only a job with its own system folders can get it.
    const isOwn = scope === 'user' && mayBeOwnSystemPath(named) && counts(named, { ...this.#origin, hasSystem: true }, this.#home);
    const found = isOwn ? this.#compareEntry(kind, named, detail) : undefined;
    const isLacked = typeof found === 'object' && (found.kind === 'entry' || found.kind === 'listing');
    if (isLacked && this.#origin.unsentPythonPaths?.some((folder) => pathBelow(named, folder) !== null)) return 'modules';
    return isLacked ? { ...found, kind: 'software', inProject: this.#nameInProject(named) } : found;
  }

  /** Whether this path of a shard's /tmp stands for an earlier file in the user's `TMPDIR`. Caches do not count. */
  #isInOwnTmp(named: string): boolean {
    const { ownTmp } = this.#origin;
    const name = ownTmp === undefined ? null : pathBelow('/tmp', named);
    const stats = name && !/(^|\/)\.|cache/i.test(name) ? this.disk.find(path.join(ownTmp ?? '', name))?.stats : undefined;
    return stats?.isFile() === true && !this.#isNew(stats);
  }

  /** The path by which a link of the project leads to an outer one. */
  #nameInProject(location: string): string | undefined {
    const { root, outerLinks = [], inputs, shardFiles } = this.#origin;
    if (pathBelow(root, location) !== null) return undefined;
    const steps = (): string[] => [...inputs, ...shardFiles].flatMap((name) => parentsOf(`${name}/`)).map((name) => path.join(root, name));
    this.#linkEnds ??= new Map(
      [...new Set([...outerLinks, ...steps()])].flatMap((link) =>
        pathBelow(root, link) ? [[this.disk.find(link)?.real ?? link, link]] : [],
      ),
    );
    // Everything is behind a link to the home folder.
    const end = parentsOf(`${location}/`).findLast((step) => this.#linkEnds?.has(step) && pathBelow(step, this.#home) === null);
    return end && `${this.#linkEnds.get(end)}${location.slice(end.length)}`;
  }

  #deletedAt(subject: string): Found {
    const named = this.#origin.applies ? this.#locate(subject) : undefined;
    const isInProject = named !== undefined && pathBelow(this.#origin.root, named) && this.disk.entryAt(named) !== undefined;
    const found = isInProject ? this.#compareEntry('unsent', named, '') : undefined;
    return typeof found === 'object' ? { ...found, isDeleted: true } : found;
  }

  /** The local path of one in a record. */
  #locate(subject: string): string | undefined {
    if (path.sep !== '/' && /^\/|[\\:]/.test(subject)) return undefined;
    return /^~(\/|$)/.test(subject) ? path.join(this.#home, subject.slice(1)) : path.resolve(this.#origin.root, subject);
  }

  #softwareAt(subject: string): Found {
    const location = path.posix.resolve('/', subject);
    const [built] = this.#origin.replaced ?? [];
    const own = built && location.startsWith(`${ENVIRONMENT_PATH}/`) ? built + location.slice(ENVIRONMENT_PATH.length) : undefined;
    if (own !== undefined) return this.disk.find(own) && differenceAt('software', own);
    if (belongsToMachine(location)) return undefined;
    const locale = location.startsWith(`${LOCALES}/`) && this.disk.find(location) === undefined ? location.split('/').at(-2) : undefined;
    if (locale !== undefined) return findLocale(locale) && differenceAt('software', `${LOCALES}/locale-archive`);
    const program = isProgramPath(location) ? programOnPath(location, this.disk) : undefined;
    // The search of the user's PATH has then reported the program as a missing file.
    const hasPath = process.platform === 'linux' && this.#origin.software !== 'image';
    if (program !== undefined && hasPath && counts(program, this.#origin, this.#home)) return undefined;
    // Every search of the PATH tries this folder. A program that looks only elsewhere, as gcc does, would not find the user's either.
    const searched = path.posix.dirname(location) === '/usr/bin' ? program : undefined;
    const found = searched ?? (process.platform === 'linux' && this.disk.find(location) !== undefined ? location : undefined);
    return found === undefined ? undefined : differenceAt('software', found);
  }

  #compareEntry(kind: string, named: string, detail: string): Found {
    const entry = this.disk.entryAt(named);
    // A stand-in shows that the user had the file.
    if (typeof entry !== 'object') return entry ?? (kind === 'unsent' ? differenceAt('entry', named) : undefined);
    const { real: location, stats } = entry;
    if (belongsToMachine(location) || !isOrdinary(stats)) return undefined;
    const misnamed = kind === 'listing' ? this.#misnamedIn(location) : undefined;
    if (misnamed !== undefined) return differenceAt('misnamed', misnamed);
    if (kind === 'listing') return this.#listsEqually(location, detail) ? undefined : { kind, location, named };
    // Locally too, the command would have replaced the file, but only one that was sent can be replaced in the project.
    if (kind === 'replaced' && stats.isFile()) return this.#isNew(stats) || this.#isProduct(named) ? undefined : this.#deletedAt(named);
    // A capture's trial has seen the earlier downloads, but nothing shows whether a plain job appends to one.
    const isWritten =
      this.#origin.scope === undefined ? this.disk.isWrittenByCli(location) : stats.isFile() && this.disk.written.includes(location);
    if ((kind === 'created' || kind === 'replaced') && isWritten) return undefined;
    // An editor saves a file as a new one.
    if (kind !== 'unsent' && this.#isNew(stats)) return kind === 'missing' && stats.isFile() && !isWritten ? 'saved' : undefined;
    const isInHome = pathBelow(this.#home, location) !== null && pathBelow(this.#origin.root, location) === null;
    const target = stats.isSymbolicLink() ? this.disk.find(location)?.real : undefined;
    const isOfTool = isInHome && pathBelow(this.#home, location)?.startsWith('.');
    if (this.#secrets.hasAt(target ?? location)) return isOfTool ? undefined : { kind: 'secret', location, named };
    const isOfSettings = isInHome && SETTINGS_FOLDER.test(pathBelow(this.#home, location) ?? '');
    if (isOfSettings && kind === 'created' && stats.isDirectory() && this.disk.namesIn(location).length === 0) return undefined;
    const isUnreadable = stats.isFile() && ifPossible(() => (accessSync(location, constants.R_OK), true)) === undefined;
    return { kind: isUnreadable ? 'unreadable' : 'entry', location, named };
  }

  /** A reused or inherited result may have written the file itself. */
  #isProduct(location: string): boolean {
    const { root } = this.#origin;
    return (this.#products ??= new Set(productsIn(root).map((name) => path.join(root, name)))).has(location);
  }

  /** An entry that has appeared since the job was packed is no answer that the local command would have got. */
  #isNew({ birthtimeMs, mtimeMs }: Stats): boolean {
    return (birthtimeMs || mtimeMs) > this.#origin.packedAt + 1;
  }

  /** An entry whose name is not UTF-8. Node decodes it with replacement characters, and then finds nothing under that name. */
  #misnamedIn(folder: string): string | undefined {
    const locations = this.disk.entriesIn(folder)?.flatMap(({ name }) => (name.includes('\ufffd') ? path.join(folder, name) : []));
    return locations?.find((location) => this.disk.entryAt(location) === undefined);
  }

  #listsEqually(folder: string, digest: string): boolean {
    const names = this.disk.entriesIn(folder)?.map(({ name }) => name);
    const fits = (listing: readonly string[]): boolean => sha256Of(comparedListing(folder, listing)) === digest;
    if (names === undefined || fits(names)) return true;
    const hadExisted = (entry: ReturnType<UserDisk['entryAt']>): boolean => typeof entry === 'object' && !this.#isNew(entry.stats);
    return fits(names.filter((name) => hadExisted(this.disk.entryAt(path.join(folder, name)))));
  }
}
