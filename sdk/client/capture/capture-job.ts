import { realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { captureVariable, OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { listed } from '../pack/amounts.ts';
import type { Captured, Capturing, Repair } from '../pack/environment/packed-environment.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { packTimes } from '../pack/pack-times.ts';
import type { CaptureHost, Packing, TrialResult } from '../pack/packing.ts';
import { type FoundFile, isFolder, REASONS } from '../pack/walk-files.ts';
import { type CaptureList, readCaptureList, writeCaptureList } from './capture-list.ts';
import { shortPath, summaryOf } from './capture-summary.ts';
import { type CaptureBase, CapturedFiles } from './captured-files.ts';
import type { CheckedShard } from './checked-shard.ts';
import { chooseRepair } from './choose-repair.ts';
import { INSTEAD_OF_EACH } from './describe-checks.ts';
import { firstUploadOf } from './first-upload.ts';
import { besideOriginal, type MovedFile, movedFile } from './moved-files.ts';
import { outputPatternOf } from './outer-outputs.ts';
import { renewList } from './renew-list.ts';
import { SecretFiles } from './secret-files.ts';
import { withFindings } from './trial-findings.ts';
import { type UserSettings, userSettings } from './user-settings.ts';
import { foldersToWiden } from './widen-folders.ts';

/** `capture`: tries a shard on this machine, and adds what it used to the job (decision 0113). */

const TRIAL_SECONDS = 60;
/** The trial of a repair gets this many times as long as its shard has run, and a minute. */
const REPAIR_TIME_FACTOR = 3;
const CUT_REPAIR_SECONDS = 600;
const SECRET = 'looks secret; --input FILE sends it';
/** The default working directory leaves files out for these reasons, but the capture sends what is used of them. */
const SENT_IF_USED: ReadonlySet<string> = new Set([REASONS.hidden, REASONS.ignored, REASONS.outerLink]);

interface Base extends CaptureBase {
  /** Ends a trial. */
  readonly signal?: AbortSignal;
}

const sizeOf = (list: CaptureList): number => list.used.length + list.listed.length + list.absent.length;

function ownFileOf({ spec, shardFiles }: Base, shard: number): FoundFile | undefined {
  return 'table' in spec.shards && spec.shards.table.placeFiles === true ? shardFiles[shard] : undefined;
}

function movedFileOf(base: Base, shard: number): MovedFile | undefined {
  const own = ownFileOf(base, shard);
  return own && movedFile(path.join(base.capture.workdir, own.path), own.location);
}

/** @throws GridError BAD_SPEC, NOT_FOUND */
export function startCapture(packing: Packing, job: FileWork, host: CaptureHost): Capturing {
  return new JobCapture(packing, job, host);
}

class JobCapture implements Capturing {
  readonly work: FileWork;
  readonly listName: string;
  readonly #packing: Packing;
  readonly #host: CaptureHost;
  readonly #settings: UserSettings;
  readonly #inputs: Readonly<Record<'inner' | 'outer', string[]>> = { inner: [], outer: [] };
  readonly #earlier: CaptureList | undefined;
  readonly #named: readonly string[];
  readonly #secrets: SecretFiles;
  readonly #shownLines = new Set<string>();

  constructor(packing: Packing, job: FileWork, host: CaptureHost) {
    this.#packing = packing;
    this.#host = host;
    const given = path.resolve(packing.folder, typeof job.workdir === 'string' ? job.workdir : '.');
    if (!isFolder(given))
      throw new GridError('BAD_SPEC', `${given} is not a folder, so a trial cannot run in it`, { fix: 'unpack it first' });
    const workdir = realpathSync(given);
    const settings = userSettings(workdir, job, packing.options.variables ?? process.env);
    const outputs = job.outputs?.map((pattern) => outputPatternOf(pattern, settings.capture));
    const hasOuterOutputs = outputs?.some((pattern, n) => pattern !== job.outputs?.[n] && pattern.startsWith(`${OUTER_OUTPUTS}/`));
    this.#settings = { ...settings, capture: { ...settings.capture, ...(hasOuterOutputs && { hasOuterOutputs }) } };
    const inputs = job.inputs?.filter((name, n) => this.#addInput(name, `inputs[${n}]`));
    this.work = { ...job, inputs, ...(outputs && { outputs }), ...(sharedReason(workdir) !== undefined && { workdir: false }) };
    // Search paths decide which files a program uses, and so do the installed packages.
    const paths = Object.entries({ ...this.#settings.variables, ...job.env }).filter(
      ([name, value]) => /^(LANG|LC_|TZ)/.test(name) || value.includes('/'),
    );
    const packages = ifPossible(() => statSync('/var/lib/dpkg/status').mtimeMs);
    this.listName = `capture-${sha256Of(Buffer.from(JSON.stringify([2, workdir, job.run, paths, packages])))}`;
    this.#earlier = readCaptureList(this.listName);
    this.#named = [...this.#inputs.outer.map((each) => realpathSync(each)), ...this.#inputs.inner.flatMap((each) => [each, `${each}/`])];
    this.#secrets = new SecretFiles(this.#earlier?.cleared ?? [], this.#named);
  }

  /** Returns whether the input is packed as in any job. */
  #addInput(name: string, field: string): boolean {
    const { folder } = this.#packing;
    const location = path.resolve(folder, name);
    let real: string;
    try {
      real = realpathSync(location);
    } catch (error) {
      throw this.#packing.unreadable(name, field, error);
    }
    const reason = isFolder(real) ? sharedReason(real) : undefined;
    if (reason !== undefined)
      throw new GridError('BAD_SPEC', `${name} ${reason}, so it is not sent`, { path: field, fix: 'name a folder in it' });
    const isInner = real === location && folder === this.#settings.capture.workdir && Boolean(pathBelow(folder, real));
    this.#inputs[isInner ? 'inner' : 'outer'].push(location);
    return isInner;
  }

  async complete(given: JobSpec, shardFiles: readonly FoundFile[]): Promise<Captured> {
    const packing = this.#packing;
    const { capture, variables } = this.#settings;
    const stillOut = packing.leftOut.filter(({ reason }) => !SENT_IF_USED.has(reason));
    const spec = { ...given, env: { ...variables, ...given.env, ...captureVariable(capture) } };
    const base: Base = {
      ...firstUploadOf({ packing, job: this.work, spec, workdir: capture.workdir, view: capture, shardFiles }, capture.home),
      capture,
      inputs: this.#inputs.outer,
      secrets: this.#secrets,
      unsendable: stillOut.flatMap((entry) => (entry.reason === REASONS.webhook ? path.join(capture.workdir, entry.path) : [])),
    };
    const outFolders = base.disk.written;
    base.disk.treatAsInputs([
      ...(this.#earlier?.listed ?? []),
      ...(this.#earlier?.used ?? []).filter((each) => !outFolders.includes(each)),
    ]);
    let files = await CapturedFiles.select(base, await this.#currentList(base));
    const { list, tree } = files;
    const usedSecrets = [...list.withheld, ...tree.refused.keys()].filter(
      (each) => this.#isReported(each, list) && this.#secrets.hasAt(each),
    );
    packing.leftOut.splice(0, Infinity, ...stillOut, ...usedSecrets.map((each) => ({ path: shortPath(each, capture), reason: SECRET })));
    for (const [name, value] of Object.entries(variables))
      if (/(?<!\$)\{\w+\}/.test(value))
        packing.warnings.push(`the value of ${name} has braces, which shards take for a placeholder if the job has that name`);
    if (packing.outerLinks.length > 0)
      packing.warnings.push(`shards get no link that leads out of their folders (${listed(packing.outerLinks)}), ${INSTEAD_OF_EACH}`);
    await this.#confirm(files);
    const moved = shardFiles.flatMap((_, shard) => (movedFileOf(base, shard) === undefined ? [] : (shardFiles[shard]?.path ?? [])));
    if (moved.length > 0) this.#host.note(`note: shards get copies of ${listed(moved)}, whose originals have other real paths`);

    const env = { ...base.spec.env, ...captureVariable({ ...capture, cuda: given.resources?.gpu && files.cuda }) };
    const constraints = { ...given.constraints, arch: [process.arch] } as JobSpec['constraints'];
    return {
      changes: { env, constraints, bundles: [...(given.bundles ?? []), ...(await files.pack())] },
      objects: [],
      origin: { captureList: this.listName, outFolders: [...base.disk.written], withheldVariables: [...this.#settings.withheld] },
      repair: async (marked, signal) => {
        const before = files;
        const tryShard = async (shard: CheckedShard, missed: readonly string[]): Promise<CapturedFiles['provides']> => {
          files = await CapturedFiles.select(base, await this.#tryMarked({ ...base, signal }, files.list, shard, missed));
          return files.provides;
        };
        const shards = await chooseRepair(marked, {
          provides: before.provides,
          tryShard,
          hasGrown: () => sizeOf(files.list) > sizeOf(before.list),
        });
        return typeof shards === 'string' ? shards : this.#packRepair(base, shards, before, files);
      },
    };
  }

  /** The earlier list, unless a trial is due: because shards have missed files, or because the disk would give its trial other answers. */
  async #currentList(base: Base): Promise<CaptureList> {
    const { list: kept, isStale = true } = this.#earlier === undefined ? {} : renewList(this.#earlier, base);
    // Without records, nothing else would show that a list is out of date.
    const next = this.#host.onlyShard ?? kept?.nextShard;
    if (kept !== undefined && !isStale && next === undefined && base.spec.watch !== false) return kept;
    const shard = Math.min(next ?? 0, mapShardCount(base.spec) - 1);
    const seconds = kept?.wasCut === true && kept.nextShard !== undefined ? undefined : TRIAL_SECONDS;
    const { list, trial } = await this.#try(base, kept, shard, seconds);
    if (trial.wasCut)
      this.#host.note(`note: the trial was stopped after ${TRIAL_SECONDS} s. If shards miss files, the next trial runs longer`);
    if (trial.failure !== undefined && base.spec.watch === false)
      base.packing.warnings.push(
        `shard ${shard} failed in its trial, which has no network and no secrets, so files may be missing: ${trial.failure}`,
      );
    else if (trial.failure !== undefined)
      this.#host.note(`note: shard ${shard} failed in its trial, which has no network and no secrets: ${trial.failure}`);
    // A miss of compiled modules is common, and these jobs cannot repair it by themselves.
    const hasBytecode = list.hasBytecode || trial.wasCut || hasEffects(base.spec) || this.work.notify !== undefined;
    return this.#save({
      ...list,
      hasBytecode,
      triedAt: base.packing.startedAt,
      nextShard: trial.failure === undefined ? undefined : shard,
    });
  }

  async #tryMarked(base: Base, earlier: CaptureList, { shard, seconds }: CheckedShard, missed: readonly string[]): Promise<CaptureList> {
    const limit = Math.ceil((earlier.wasCut ? CUT_REPAIR_SECONDS : TRIAL_SECONDS) + REPAIR_TIME_FACTOR * (seconds ?? 0));
    const { list, trial } = await this.#try(base, earlier, shard, limit);
    const isBytecode = (location: string): boolean => location.includes('/__pycache__');
    const widened = foldersToWiden(
      earlier.used,
      trial.files,
      missed.filter((location) => !isBytecode(location)),
      base.spec.onFailure === 'stop',
    );
    const hasBytecode = list.hasBytecode || missed.some(isBytecode);
    return { ...list, hasBytecode, widened: [...new Set([...list.widened, ...widened])] };
  }

  async #try(
    base: Base,
    earlier: CaptureList | undefined,
    shard: number,
    seconds: number | undefined,
  ): Promise<{ list: CaptureList; trial: TrialResult }> {
    const { packing, spec, capture, sent } = base;
    const triedAt = Date.now();
    const objects = packing.parts.flatMap((part) => part.objects);
    // Each shard brings its own file or folder, with any secrets in it.
    const own = ownFileOf(base, shard);
    const named = own === undefined ? this.#named : [...this.#named, own.location, `${own.location}/`];
    const all = await this.#host.tryShard({ spec, objects }, { shard, seconds, named }, base.signal);
    base.disk.treatAsInputs([...all.files, ...all.listed]);
    const moved = movedFileOf(base, shard);
    const shared = (locations: readonly string[]): readonly string[] =>
      own === undefined ? locations : locations.filter((location) => pathBelow(path.join(capture.workdir, own.path), location) === null);
    const isCaptured = (location: string): boolean => !base.disk.isWrittenByCli(location);
    const trial = {
      ...all,
      used: shared(all.used).filter(isCaptured),
      files: shared(all.files).filter(isCaptured),
      listed: shared(all.listed),
      absent: all.absent.filter((location) => moved === undefined || besideOriginal(moved, location) === undefined),
    };
    packing.step = 'finding the packages that the trial used';
    const found = await withFindings(trial, earlier, packing, { workdir: capture.workdir, variables: this.#settings.variables, sent });
    const { shown = [], wasCut = false, hasBytecode = false } = earlier ?? {};
    return { trial, list: { ...found, cleared: [], shown, triedAt, wasCut: wasCut || trial.wasCut, hasBytecode } };
  }

  #save(list: CaptureList): CaptureList {
    writeCaptureList(this.listName, list);
    return list;
  }

  /** Shows what will be sent, and asks if that has grown. */
  async #confirm(files: CapturedFiles): Promise<void> {
    const { list, trees, standIns } = files;
    const { lines: summary, items } = summaryOf(trees, standIns, list.widened, this.#settings);
    const lines = [...summary, ...files.lostAttributes()];
    const added = items.filter((item) => !list.shown.includes(item));
    for (const line of lines.filter((each) => !this.#shownLines.has(each))) this.#host.note(line);
    for (const line of lines) this.#shownLines.add(line);
    if (added.length > 0) await this.#host.confirm(list.shown.length === 0 ? ['these files and variables'] : added);
    list.shown = [...list.shown, ...added];
    if (added.length > 0 || this.#secrets.hasRead) this.#save({ ...list, cleared: [...this.#secrets.cleared] });
  }

  async #packRepair({ packing, spec, capture }: Base, shards: number[], before: CapturedFiles, files: CapturedFiles): Promise<Repair> {
    await this.#confirm(files);
    // Only now, so that no later run sends what the user has declined.
    this.#save({ ...files.list, cleared: [...this.#secrets.cleared] });
    const { length } = packing.parts;
    const bundles = [...(spec.bundles ?? []), ...(await files.pack())];
    const times = packTimes(packing);
    const changed = [...files.trees.project.files, ...files.trees.root.files]
      .filter(({ location, modifiedMs }) => (before.tree.files.get(location)?.modifiedMs ?? modifiedMs) !== modifiedMs)
      .map(({ location }) => shortPath(location, capture));
    return {
      request: { shards, bundles, fileTimes: times?.ref },
      objects: [...packing.parts.slice(length).flatMap((part) => part.objects), ...(times === undefined ? [] : [times])],
      warnings:
        changed.length === 0 || shards.length === mapShardCount(spec)
          ? []
          : [`${listed(changed)} changed during the job, and only the repeated shards get the new version`],
    };
  }

  /** The unused keys in a package's tests are not worth a message. */
  #isReported(location: string, { withheld, packages }: CaptureList): boolean {
    return withheld.includes(location) || !packages.some((folder) => location.startsWith(`${folder}/`));
  }
}
