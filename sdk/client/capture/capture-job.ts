import { realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { captureVariable } from '#contract/environments/capture.ts';
import { takesFileTimes } from '#contract/jobs/file-times.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';

import { listed } from '../pack/amounts.ts';
import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import type { Captured, Repair } from '../pack/environment/packed-environment.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { LeftOut } from '../pack/left-out.ts';
import { OWN_STDIN, packStdin } from '../pack/pack-stdin.ts';
import { packTimes } from '../pack/pack-times.ts';
import { withTimes } from '../pack/time-order.ts';
import { type CaptureList, EMPTY_LIST, readCaptureList, writeCaptureList } from './capture-list.ts';
import { baseOf, type CaptureBase } from './capture-base.ts';
import { shortPath, summaryOf } from './capture-summary.ts';
import { CapturedFiles } from './captured-files.ts';
import type { CheckedShard, Difference } from './checked-shard.ts';
import { tryMarked } from './choose-repair.ts';
import { confirmHistory, withConsent, withMissed } from './consent.ts';
import { type FirstUpload, trialObstacle } from './first-upload.ts';
import type { Preset } from './preset-list.ts';
import { renewList } from './renew-list.ts';
import { SecretFiles } from './secret-files.ts';
import { TRIAL_SECONDS, tryShard, tryToRepair } from './try-shard.ts';

/** Adds what trials on this machine have used to a job, in advance or as a repair (decision 0113). */

/** A pipe may never end, as that of `yes`. */
const MAX_UNASKED_INPUT_BYTES = 1024 * MIB;
const UNUSED = 'their trials here did not use what they lacked';
const SECRET = 'looks secret; --input FILE sends it';

export class JobCapture {
  readonly #first: FirstUpload;
  readonly #listName: string;
  readonly #preset: Preset | undefined;
  readonly #secrets: SecretFiles;
  readonly #shownLines = new Set<string>();
  #base: CaptureBase;
  #list: CaptureList | undefined;
  /** What the job or its last repair has. */
  #files: CapturedFiles | undefined;
  #stdin: ObjectRef | undefined;

  constructor(first: FirstUpload, listName: string, preset?: Preset) {
    const { packing, job, view } = first;
    const earlier = (packing.options.usesList ?? packing.options.captureHost !== undefined) ? readCaptureList(listName) : undefined;
    // The list of a Debian package's files changes with its version.
    const isOutdated =
      Boolean(earlier?.system.length) && (ifPossible(() => statSync('/var/lib/dpkg/status').mtimeMs) ?? 0) > (earlier?.triedAt ?? 0);
    const inputs = (job.inputs ?? []).flatMap((name) => ifPossible(() => realpathSync(path.resolve(packing.folder, name))) ?? []);
    this.#first = first;
    this.#listName = listName;
    this.#preset = preset;
    this.#list = isOutdated ? undefined : earlier;
    // `capture` withholds the secrets in a folder from outside the project, because its input is new to the job.
    const named = inputs.flatMap((each) => (view.scope === undefined && !each.startsWith(`${first.workdir}/`) ? each : [each, `${each}/`]));
    this.#secrets = new SecretFiles(earlier?.cleared ?? [], named);
    const isWhole = view.scope === undefined || Boolean(this.#list?.system.length) || packing.options.again?.isWhole === true;
    this.#base = baseOf(first, this.#secrets, isWhole);
  }

  get origin(): Captured['origin'] {
    const { view, disk, workdir } = this.#base;
    const inProject = [...(this.#files?.tree.links.keys() ?? [])].filter((link) => pathBelow(workdir, link));
    const ofWhole = view.scope === undefined && { scope: this.#first.view.scope, hasSystem: true, software: 'machine' as const };
    return {
      captureList: this.#listName,
      inputVariables: [...this.#first.packing.inputVariables],
      outFolders: [...disk.written],
      outerLinks: [...new Set([...disk.excluded.links, ...inProject])],
      linkedFolders: [...disk.linkedFolders],
      ...ofWhole,
    };
  }

  /** Packs what earlier runs have needed. Only a job with `capture` may run a trial first. */
  async inAdvance(): Promise<Captured['changes']> {
    const base = this.#base;
    const { packing, job, capture } = base;
    const renewed = this.#list && renewList(this.#list, base);
    const files = await CapturedFiles.select(
      base,
      isCapturedInAdvance(job) ? await this.#tryFirst(renewed) : this.#withPreset(renewed?.list ?? EMPTY_LIST),
    );
    const { list, tree } = files;
    if (isCapturedInAdvance(job)) {
      // The unused keys in a package's tests are not worth a message.
      const refused = [...tree.refused.keys()].filter((each) => !list.packages.some((folder) => each.startsWith(`${folder}/`)));
      const secrets = [...list.withheld, ...refused].filter((each) => this.#secrets.hasAt(each));
      packing.leftOut.push(...secrets.map((each) => ({ path: shortPath(each, capture), reason: SECRET })));
    }
    const isSent = ({ path: name }: LeftOut): boolean => tree.has(path.resolve(base.workdir, name));
    if (this.#preset !== undefined) packing.leftOut.splice(0, Infinity, ...packing.leftOut.filter((each) => !isSent(each)));
    // Folders and links alone are not worth a message.
    if (isCapturedInAdvance(job) || renewed !== undefined || tree.files.size + list.listed.length + list.imported.length > 0)
      await this.#announce(files, renewed === undefined ? 'what the command may look at' : 'what earlier runs needed');
    return this.#adopt(files, renewed === undefined && Object.values(base.environment?.outerCode ?? {}).flat().length === 0);
  }

  #withPreset(list: CaptureList): CaptureList {
    const joined = (name: keyof Preset): string[] => [...list[name], ...(this.#preset?.[name] ?? [])];
    return this.#preset === undefined ? list : { ...list, used: joined('used'), listed: joined('listed'), imported: joined('imported') };
  }

  readonly repair: Captured['repair'] = async (marked, signal, isEarly = false) => {
    const { packing, job, spec } = this.#first;
    const before = this.#files;
    const isInput = ({ kind }: Difference): boolean => kind === 'input';
    const lacking = marked.map((shard) => ({ ...shard, misses: shard.misses.filter((miss) => !isInput(miss)) }));
    const readsInput = marked.some(({ misses }) => misses.some(isInput)) && this.#stdin === undefined;
    if (readsInput) this.#stdin = await packStdin(packing, { ...job, stdin: OWN_STDIN }, MAX_UNASKED_INPUT_BYTES);
    const gaining = (given: CapturedFiles): CheckedShard[] =>
      marked.filter(({ misses }) =>
        misses.some((miss) => (isInput(miss) ? readsInput : given.provides(miss) && before?.provides(miss) !== true)),
      );
    let files = await this.#provide(lacking, signal, isEarly);
    if (typeof files !== 'string' && gaining(files).length === 0 && !isCapturedInAdvance(job))
      files = await withMissed(files, lacking, UNUSED);
    if (typeof files === 'string') return files;
    const shards = gaining(files).map(({ shard }) => shard);
    if (shards.length === 0) return UNUSED;
    if (lacking.some(({ misses }) => misses.length > 0)) {
      await this.#announce(files, 'what shards need');
      // Only now, so that no later run sends what the user has declined.
      this.#save(files.list);
    }
    // Inherited results would be those of older files, and no later run could reuse them.
    const repeatsAll = spec.cache === true || files.hasChangedSince(packing.options.again?.packedAt ?? packing.startedAt, before);
    return this.#packRepair(files, repeatsAll ? Array.from({ length: mapShardCount(spec) }, (_, shard) => shard) : shards);
  };

  /** The files that these shards should get, or why there are none. */
  async #provide(marked: readonly CheckedShard[], signal: AbortSignal, isEarly: boolean): Promise<CapturedFiles | string> {
    const misses = marked.flatMap((shard) => shard.misses);
    const earlier = this.#list === undefined ? EMPTY_LIST : renewList(this.#list, this.#base).list;
    let obstacle = trialObstacle(this.#first);
    const needsSystem = obstacle === undefined && this.#base.view.scope === 'user' && misses.some(({ kind }) => kind === 'software');
    const chosen = needsSystem ? baseOf(this.#first, this.#secrets, true) : this.#base;
    const base = { ...chosen, spec: { ...chosen.spec, stdin: this.#stdin ?? chosen.spec.stdin } };
    let files = await CapturedFiles.select(base, earlier);
    const isAdvance = isCapturedInAdvance(base.job);
    try {
      // A remembered list may have grown since the job was packed.
      const provides = (miss: Difference): boolean => files.provides(miss) && this.#files?.provides(miss) !== true;
      const attempt = async (shard: CheckedShard, missed: readonly string[]): Promise<void> => {
        files = await CapturedFiles.select(base, await tryToRepair(base, files.list, { shard, missed, isEarly, signal }));
      };
      const gaveUp = obstacle ?? (await tryMarked(marked, { provides, attempt, shards: isEarly ? mapShardCount(base.spec) : 0 }));
      if (isAdvance) return gaveUp ?? files;
      if (gaveUp === undefined) return await withConsent(files, misses);
      obstacle = gaveUp;
    } catch (error) {
      if (isAdvance || !(error instanceof GridError) || error.code !== 'BAD_CONFIGURATION') throw error;
      obstacle = error.message;
    }
    return withMissed(await CapturedFiles.select(this.#base, earlier), marked, obstacle);
  }

  /** The earlier list, unless a trial is due: because shards have missed files, or because the disk would give its trial other answers. */
  async #tryFirst({ list: kept, isStale = true }: Partial<ReturnType<typeof renewList>> = {}): Promise<CaptureList> {
    const { packing, job, spec } = this.#base;
    const host = packing.options.captureHost;
    // Without records, nothing else would show that a list is out of date.
    const next = host?.onlyShard ?? kept?.nextShard;
    if (kept !== undefined && !isStale && next === undefined && spec.watch !== false) return kept;
    const shard = Math.min(next ?? 0, mapShardCount(spec) - 1);
    const seconds = kept?.wasCut === true && kept.nextShard !== undefined ? undefined : TRIAL_SECONDS;
    const { list, trial } = await tryShard(this.#base, kept ?? EMPTY_LIST, { shard, seconds });
    if (trial.wasCut) host?.note(`note: the trial was stopped after ${TRIAL_SECONDS} s. If shards miss files, the next trial runs longer`);
    if (trial.failure !== undefined)
      host?.note(`note: shard ${shard} failed in its trial, which has no network and no secrets: ${trial.failure}`);
    // A miss of compiled modules is common, and these jobs cannot repair it by themselves.
    const hasBytecode = list.hasBytecode || trial.wasCut || hasEffects(spec) || job.notify !== undefined;
    const nextShard = trial.failure === undefined ? undefined : shard;
    return this.#save({ ...list, hasBytecode, wasCut: list.wasCut || trial.wasCut, triedAt: packing.startedAt, nextShard });
  }

  #save(list: CaptureList): CaptureList {
    const preset = { used: new Set(this.#preset?.used), listed: new Set(this.#preset?.listed) };
    const without = (name: keyof typeof preset): string[] => list[name].filter((each) => !preset[name].has(each));
    writeCaptureList(this.#listName, { ...list, used: without('used'), listed: without('listed'), cleared: [...this.#secrets.cleared] });
    return list;
  }

  /** Says what will be sent. For `capture`, it also asks if that has grown. */
  async #announce(files: CapturedFiles, what: string): Promise<void> {
    await confirmHistory(files);
    const { list, trees, standIns, base } = files;
    const host = base.packing.options.captureHost;
    const { lines, items, brief } = summaryOf(trees, standIns, list.widened, base.settings);
    if (!isCapturedInAdvance(base.job)) return void (list !== EMPTY_LIST && brief !== '' && host?.note(`sending ${what}: ${brief}`));
    const added = items.filter((item) => !list.shown.includes(item));
    for (const line of lines.filter((each) => !this.#shownLines.has(each))) {
      host?.note(line);
      this.#shownLines.add(line);
    }
    if (added.length > 0 && (await host?.ask(`Send ${list.shown.length === 0 ? 'these files and variables' : listed(added)}?`)) === false)
      throw new GridError('CONFLICT', 'nothing was sent', { fix: 'name what the job needs with --input and --bring' });
    list.shown = [...list.shown, ...added];
    if (added.length > 0 || this.#secrets.hasRead) this.#save(list);
  }

  /** Packs the files, and returns the fields of the job that has them. A repair and the next run get equal ones, as `cache` needs. */
  async #adopt(files: CapturedFiles, isPreset = false): Promise<Captured['changes']> {
    const { spec, view, settings } = files.base;
    const isWhole = view.scope === undefined;
    const bundles = [...(spec.bundles ?? []), ...(await files.pack())];
    const flags = {
      hasUnsentInput: this.#stdin === undefined ? view.hasUnsentInput : undefined,
      [isPreset ? 'hasOuterNames' : 'hasOuterFiles']: (!isWhole && files.hasOuterFiles) || undefined,
      cuda: isWhole ? spec.resources?.gpu && files.cuda : undefined,
    };
    const native = { arch: [process.arch], ...(!isWhole && { os: ['linux'] }) };
    this.#files = files;
    this.#list = files.list;
    this.#base = files.base;
    return {
      bundles,
      env: { ...(isWhole && settings.variables), ...spec.env, ...captureVariable({ ...view, ...flags }) },
      ...((isWhole || (!isPreset && files.hasPrograms)) && { constraints: Constraints.parse({ ...spec.constraints, ...native }) }),
      ...(isWhole && { run: spec.run, environment: undefined }),
    } satisfies Partial<JobSpec>;
  }

  async #packRepair(files: CapturedFiles, shards: number[]): Promise<Repair> {
    const { packing, job, spec, view } = files.base;
    const { length } = packing.parts;
    const { environment: _environment, ...changes } = await this.#adopt(files);
    const times = takesFileTimes(job) || view.scope === undefined ? packTimes(packing, packing.timeReader === undefined) : undefined;
    const input = packing.parts.slice(0, length).flatMap(({ objects }) => objects.filter(({ ref }) => ref === this.#stdin));
    const env = withTimes(packing, { cache: spec.cache, env: changes.env }, times?.ref);
    return {
      request: { ...changes, env, shards, fileTimes: times?.ref, stdin: this.#stdin },
      objects: [...input, ...packing.parts.slice(length).flatMap((part) => part.objects), ...(times === undefined ? [] : [times])],
      origin: this.origin,
    };
  }
}
