import type { z } from 'zod';

import { isBucketUrl, type JobBuckets, prefixUrl } from '#contract/data/buckets.ts';
import type { NoticeTarget } from '#contract/api/notices.ts';
import { captureIn } from '#contract/environments/capture.ts';
import { explainAll } from '#contract/explain.ts';
import { takesFileTimes } from '#contract/jobs/file-times.ts';
import { type FileWork, JobFile, JobsFile } from '#contract/jobs/job-file.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Trust } from '#contract/jobs/spec/trust.ts';
import { outlivesFailure } from '#contract/jobs/needs.ts';
import { outerInputsVariable } from '#contract/data/outer-inputs.ts';
import { lastStepFolders } from '#contract/jobs/results-layout.ts';
import { startsBuildTool } from '#contract/jobs/stale-outputs.ts';
import { JobId, MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { path, realpathSync } from '#runtime/files/file-platform.ts';
import { refuseUrl } from '#runtime/files/local-path.ts';

import { startView } from './capture/job-view.ts';
import { listed } from './pack/amounts.ts';
import { reviewCommand } from './pack/command-review.ts';
import { packEnvironment } from './pack/environment/pack-environment.ts';
import type { Captured } from './pack/environment/packed-environment.ts';
import { withRealParent, withRealPatterns } from './pack/find-inputs.ts';
import { type LeftOut, reportedLeftOut } from './pack/left-out.ts';
import { packBundles } from './pack/pack-bundles.ts';
import type { PackedModules } from './pack/pack-module.ts';
import { findShards } from './pack/pack-shards.ts';
import { packStdin } from './pack/pack-stdin.ts';
import { packTimes, tooManyTimes } from './pack/pack-times.ts';
import type { PackedObject } from './pack/packed-object.ts';
import { type PackedPart, Packing, type PackOptions, withPath } from './pack/packing.ts';
import { type JobOrigin, originOf } from './pack/job-origin.ts';
import { readBounded } from './pack/read-bounded.ts';
import { recordRoles } from './pack/environment/record-roles.ts';
import { optionsOfSteps } from './pack/step-options.ts';
import { checkPlaceholders } from './pack/sources/check-placeholders.ts';
import { rowFilesOf } from './pack/sources/row-files.ts';
import { TimeOrder, withTimes } from './pack/time-order.ts';
import { isFolder } from './pack/walk-files.ts';
import { findWritten } from './pack/written-paths.ts';

/** Settings that replace those of the job file. `root` is an absolute path. */
export interface PackOverrides {
  readonly name?: string;
  readonly quorum?: number;
  readonly root?: string;
  /** Applies to the jobs with `run` that do not set `cache` themselves. */
  readonly cache?: boolean;
  /** A prefix in a bucket for the results of the jobs that no other job of the file uses. Several get a folder each. */
  readonly out?: string;
  /** Applies to the jobs with `out` that do not set `prune` themselves. */
  readonly prune?: boolean | undefined;
  /** Added to the file's own `notify`. */
  readonly notify?: readonly NoticeTarget[] | undefined;
}

export interface PackedJob {
  readonly id: string;
  readonly spec: JobSpec;
  readonly notify?: NoticeTarget[] | undefined;
  /** The job's key, if it is a step of a pipeline. */
  readonly step?: string | undefined;
  /** All objects that the spec names, each once. They are readable until `close`. */
  readonly objects: readonly PackedObject[];
  /** The same objects except the file times and stand-ins, grouped by what the user named. */
  readonly parts: readonly PackedPart[];
  /** The number of the shards' input files, and their total size in bytes. */
  readonly files: number;
  readonly bytes: number;
  /** The absolute paths of the local files that the job reads. */
  readonly locations: readonly string[];
  /** Files that the user may have expected in the job, each with the reason why it is not. */
  readonly leftOut: readonly LeftOut[];
  /** Guesses that were made and likely mistakes, as sentences for the user. */
  readonly warnings: readonly string[];
  /** A part of the command or its scripts that appears to depend on the times of files. */
  readonly timeReader?: string | undefined;
  /** Set only for a job with a command. */
  readonly origin?: JobOrigin | undefined;
  /** For a job with a view of this machine. It works until `close`. */
  readonly repair?: Captured['repair'] | undefined;
  /** Frees the temporary storage. The operating system does so too when the process ends. */
  close(): void;
}

export const MAX_JOB_FILE_BYTES = MIB;
const SEE_REFERENCE = 'docs/reference/job-spec.md describes each field';

/**
 * Reads a job file, checks its modules, packs its files, and returns what to upload and submit. Files are never held in memory, and the
 * same files give the same objects on every machine, apart from their times. The jobs are ordered so that each comes after those that it
 * needs. `newId` makes their ids.
 *
 * @throws GridError BAD_SPEC (with the field's path), BAD_BUNDLE (a module that no agent would run), TOO_LARGE, NOT_FOUND, or CONFLICT (a
 * file changed meanwhile)
 */
export async function packJobs(
  file: string,
  newId: () => string,
  overrides: PackOverrides = {},
  given: PackOptions = {},
): Promise<readonly PackedJob[]> {
  refuseUrl(file, 'file');
  const { readJobFile } = await import('./pack/read-job-file.ts');
  const warnings: string[] = [];
  const bytes = [await readBounded(file, MAX_JOB_FILE_BYTES, 'the job file')];
  const value = await readJobFile({ name: file, bytes });
  const folder = path.dirname(path.resolve(file));
  const options = { outFolders: [path.join(folder, 'results'), path.resolve('results')], ...given };
  const shared = { folder, overrides, warnings, options: { ...options, jobFile: withRealParent(path.resolve(file)) } };
  if (typeof value !== 'object' || value === null || !('jobs' in value)) {
    const job = checked(JobFile, value);
    const notify = overrides.notify ? [...(job.notify ?? []), ...overrides.notify] : job.notify;
    return [await packWork({ ...job, notify, out: overrides.out ?? job.out }, { ...shared, id: newId(), idOf: jobIdAt })];
  }
  const parsed = checked(JobsFile, value);
  for (const option of ['name', 'root'] as const) {
    if (overrides[option] === undefined) continue;
    throw new GridError('BAD_SPEC', `--${option} is for files with one job`, { path: 'jobs', fix: `leave --${option} out` });
  }
  const ids = new Map(Object.keys(parsed.jobs).map((key) => [key, newId()]));
  const idOf = (other: string, at: string): string => ids.get(other) ?? jobIdAt(other, at);
  const packed: PackedJob[] = [];
  const keys = inDependencyOrder(parsed);
  const optionsOf = await optionsOfSteps(file, parsed);
  const used = new Set(Object.values(parsed.jobs).flatMap((work) => dependenciesOf(work).filter((key) => !outlivesFailure(work, key))));
  const last = keys.flatMap((key) => (used.has(key) ? [] : { id: key, name: parsed.jobs[key]?.name ?? key }));
  const folders = lastStepFolders(last);
  const outs = separatePrefixes(
    Object.entries(parsed.jobs).map(([id, { name = id, out, outputs = [''] }]) => {
      return { id, name, outputs, out: overrides.out !== undefined && folders.has(id) ? prefixUrl(overrides.out) + folders.get(id) : out };
    }),
    warnings,
  );
  const common = [...(parsed.notify ?? []), ...(overrides.notify ?? [])];
  for (const key of keys) {
    const work = parsed.jobs[key];
    const id = ids.get(key);
    if (work === undefined || id === undefined) continue;
    try {
      const context = { ...shared, id, idOf, options: { ...shared.options, ...optionsOf.get(key) } };
      // A failure reaches the last steps, which report it once. A step with `when` reports only its own failure.
      const inherited = work.when ? common.map(({ to }) => ({ to, on: 'failure' as const })) : folders.has(key) ? common : [];
      const notify = inherited.length === 0 ? work.notify : [...(work.notify ?? []), ...inherited];
      packed.push(await packWork({ ...work, notify, out: outs.get(key), version: parsed.version, name: work.name ?? key }, context));
    } catch (error) {
      for (const job of packed) job.close();
      throw error instanceof GridError && error.path !== undefined ? withPath(error, `jobs.${key}.${error.path}`) : error;
    }
  }
  return packed;
}

/** The prefix of each step that has one. Steps that would replace each other's files get a folder each. Others keep their prefix. */
function separatePrefixes(
  steps: readonly { id: string; name: string; outputs: readonly string[]; out: string | undefined }[],
  warnings: string[],
): Map<string, string> {
  const prefixes = new Map<string, string>();
  for (const [prefix, sharing] of Map.groupBy(steps, ({ out }) => out && prefixUrl(out))) {
    if (prefix === undefined) continue;
    const patterns = sharing.flatMap(({ outputs }) => [...new Set(outputs)]);
    const folders = lastStepFolders(new Set(patterns).size < patterns.length ? sharing : []);
    for (const { id } of sharing) prefixes.set(id, prefix + (folders.get(id) ?? ''));
    if (folders.size > 1) warnings.push(`several steps write to ${prefix}, so each gets a folder there: ${listed([...folders.values()])}`);
  }
  return prefixes;
}

/** Packs one job that did not come from a file. Its paths are relative to `folder`. Throws like `packJobs`. */
export function packJob(job: JobFile, folder: string, id: string, options: PackOptions = {}): Promise<PackedJob> {
  return packWork(job, { folder, id, idOf: jobIdAt, overrides: {}, options, warnings: [] });
}

/** Packs a job that a program has defined, which is not validated yet and may leave out `version` and `name`. */
export async function packDefinition(job: unknown, folder: string, id: string, options: PackOptions = {}): Promise<PackedJob> {
  if (!JobId.safeParse(id).success) throw new GridError('BAD_REQUEST', 'expected a UUID', { path: 'id', fix: 'use crypto.randomUUID()' });
  if (typeof job !== 'object' || job === null) {
    throw new GridError('BAD_SPEC', 'expected a job as an object', {
      fix: "pass one such as { run: ['echo', 'hello'] }, or call runFile(path)",
    });
  }
  refuseUrl(folder, 'cwd');
  if (!isFolder(folder)) {
    throw new GridError('NOT_FOUND', `${folder} is not a folder`, { path: 'cwd', fix: 'check the path' });
  }
  const file = checked(JobFile, { version: 1, name: 'job', ...job });
  return packJob(file, folder, JobId.parse(id), { outFolders: [path.resolve(folder, 'results')], hasNoFile: true, ...options });
}

/** A name that is not in the file must be the id of an existing job. */
function jobIdAt(text: string, at: string): string {
  if (JobId.safeParse(text).success) return text;
  throw new GridError('BAD_SPEC', `there is no job ${text} in this file, and it is not a job id`, {
    path: at,
    fix: 'name a job of this file, or give the id that `corpgrid jobs` shows',
  });
}

function dependenciesOf({ needs = [], from = [], shards }: FileWork): string[] {
  return [...needs, ...from, ...('outputsOf' in shards ? [shards.outputsOf] : [])];
}

/** The keys of the jobs, each after those that it needs. */
function inDependencyOrder({ jobs }: JobsFile): string[] {
  const done = new Set<string>();
  const visit = (key: string, dependents: readonly string[]): void => {
    const work = Object.hasOwn(jobs, key) ? jobs[key] : undefined;
    if (work === undefined || done.has(key)) return;
    if (dependents.includes(key)) {
      const cycle = [...dependents.slice(dependents.indexOf(key)), key].join(' needs ');
      throw new GridError('BAD_SPEC', `${cycle}: these jobs depend on each other, so none can start`, {
        path: `jobs.${key}.${work.from?.includes(dependents[dependents.indexOf(key) + 1] ?? key) === true ? 'from' : 'needs'}`,
        fix: 'remove one of these dependencies',
      });
    }
    for (const other of dependenciesOf(work)) visit(other, [...dependents, key]);
    done.add(key);
  };
  for (const key of Object.keys(jobs)) visit(key, []);
  return [...done];
}

interface Context {
  readonly folder: string;
  readonly id: string;
  readonly idOf: (name: string, at: string) => string;
  readonly overrides: PackOverrides;
  readonly options: PackOptions;
  /** From reading the job file. */
  readonly warnings: readonly string[];
}

async function packWork(given: JobFile, { folder, id, idOf, overrides, options, warnings }: Context): Promise<PackedJob> {
  const job = {
    ...given,
    ...(overrides.cache === true && given.run !== undefined && { cache: given.cache ?? true }),
    ...(given.exclude && { exclude: withRealPatterns(realpathSync(folder), given.exclude) }),
  };
  const outFolders = (options.outFolders ?? []).map(withRealParent);
  const packing = new Packing(realpathSync(folder), { ...options, outFolders, exclude: job.exclude });
  try {
    await findWritten(packing);
    const hasModule = (job.module ?? job.merge?.module) !== undefined;
    const modules: Partial<PackedModules> = hasModule ? await (await import('./pack/pack-module.ts')).packModules(packing, job) : {};
    const { module, mergeModule, languages } = modules;
    const merge = job.merge && { ...job.merge, module: mergeModule };
    const needs = job.needs?.map((name, n) => idOf(name, `needs[${n}]`));
    const from = job.from && [...new Set(job.from.map((name, n) => idOf(name, `from[${n}]`)))];
    const environment = await packEnvironment(packing, job);
    const capture = environment?.capture ?? startView(packing, job, environment);
    const source = await findShards(packing, job, { root: overrides.root, outputsOf: (name) => idOf(name, 'shards.outputsOf') });
    const bundles = options.withEarlier ? [] : await packBundles(packing, capture?.work ?? job, source.files);
    bundles.push(...(environment?.bundles ?? []));
    if (takesFileTimes(job) && startsBuildTool(job)) packing.timeOrder = new TimeOrder(packing.treeFiles, source.files);
    const { shards, fields, shardFiles = source.files } = await source.pack();
    if (options.withEarlier === undefined) checkPlaceholders(packing, job, shards, fields);
    const stdin = await packStdin(packing, job);
    const { workdir: _workdir, inputs: _inputs, exclude: _exclude, out: _out, prune: _prune, notify, ...settings } = job;
    const env = { ...job.env, ...environment?.variables, ...outerInputsVariable(packing.outerInputs) };
    const draft = {
      ...settings,
      ...(capture?.work.outputs && { outputs: capture.work.outputs }),
      // A YAML block scalar ends in a line break, and the name is printed on one line.
      name: (overrides.name ?? job.name).replaceAll(/\s*[\p{Cc}\u2028\u2029]+\s*/gu, ' ').trim() || 'job',
      quorum: overrides.quorum ?? job.quorum,
      trust: overrides.quorum === undefined ? job.trust : trustWithQuorum(job.trust, overrides.quorum),
      environment: environment?.request,
      ...(Object.keys(env).length > 0 && { env }),
      ...(environment?.built && { builtEnvironment: environment.built }),
      ...environment?.changes,
      bundles: bundles.length === 0 ? undefined : bundles,
      ...(stdin && { stdin }),
      module,
      merge,
      ...(languages && { kernel: { ...job.kernel, languages } }),
      shards,
      needs,
      from,
      ...bucketsOf(job, overrides),
    };
    const captured = await capture?.complete(checked(JobSpec, draft), shardFiles);
    // Without their times, captured build results would look up to date.
    const takesTimes = takesFileTimes(job) || captureIn(captured?.changes.env) !== undefined;
    const times = takesTimes ? packTimes(packing, true) : undefined;
    const packed = {
      ...draft,
      ...captured?.changes,
      ...(times && { fileTimes: times.ref }),
      ...recordRoles(packing, job, environment?.request !== undefined),
    };
    const spec = checked(JobSpec, (await options.withEarlier?.(packed as Partial<JobSpec>, packing)) ?? packed);
    if (options.withEarlier !== undefined) checkPlaceholders(packing, job, spec.shards);
    const commandWarnings =
      options.withEarlier === undefined ? reviewCommand(packing, { ...job, ...environment?.changes }, source.files) : [];
    const lacksTimes = takesTimes && times === undefined && packing.times.size > 0;
    if (lacksTimes && packing.timeReader !== undefined) throw tooManyTimes(packing);
    const objects = new Map(packing.parts.flatMap((part) => part.objects).map((object) => [object.ref.sha256, object]));
    return {
      id,
      spec: spec.env === undefined ? spec : { ...spec, env: withTimes(packing, spec, spec.fileTimes) },
      notify,
      step: options.pipeline?.step,
      objects: [...objects.values(), ...(captured?.objects ?? []), ...(times === undefined ? [] : [times])],
      parts: packing.parts,
      files: source.files.length,
      bytes: ('inputs' in shards ? shards.inputs : source.files).reduce((total, { size }) => total + size, 0),
      locations: [...packing.locations, ...source.files.map(({ location }) => location)],
      leftOut: reportedLeftOut(packing.leftOut, packing.isCheckedAtOnce(job)),
      warnings: [...warnings, ...packing.warnings, ...(options.isScheduled ? fixedCopyWarnings(job) : []), ...commandWarnings],
      timeReader: packing.times.size > 0 ? packing.timeReader : undefined,
      origin:
        job.run === undefined
          ? undefined
          : {
              ...originOf(packing, capture?.work ?? job, shardFiles, spec),
              ...captured?.origin,
              ...(lacksTimes && { lacksTimes }),
            },
      repair: captured?.repair,
      close: () => packing.close(),
    };
  } catch (error) {
    packing.close();
    throw error;
  }
}

/** The job's inputs and outputs in buckets, which the coordinator reads and writes. */
function bucketsOf({ inputs = [], shards, out, prune }: JobFile, overrides: PackOverrides): { buckets?: JobBuckets } {
  const shared = inputs.filter(isBucketUrl);
  const each = 'each' in shards ? shards.each.filter(isBucketUrl) : [];
  const buckets = {
    ...(shared.length > 0 && { inputs: shared }),
    ...(each.length > 0 && { each }),
    ...(out !== undefined && { out: prefixUrl(out) }),
    ...((prune ?? (out !== undefined && overrides.prune)) === true && { prune: true }),
  };
  return Object.keys(buckets).length === 0 ? {} : { buckets };
}

/** A schedule uploads its files once, which users expect of programs, but not of data. */
function fixedCopyWarnings({ shards, from, inputs = [], stdin = '' }: JobFile): string[] {
  const each = 'each' in shards && from === undefined ? shards.each : [];
  const sources = 'files' in shards ? [shards.files.root] : rowFilesOf(shards).map(({ name }) => name);
  const local = [...each, ...sources, ...inputs, stdin].filter((name) => name !== '' && !isBucketUrl(name));
  const fix = 'Read changing data from a bucket, or replace the schedule after each change';
  return local.length === 0 ? [] : [`every run gets today’s copy of ${listed(local)}, and sees no later changes or new files. ${fix}`];
}

/** An overriding quorum counts votes, and still compares results as the job says. */
function trustWithQuorum({ comparator, homogeneous }: Partial<Trust> = {}, quorum: number): Trust | undefined {
  if (comparator === undefined && homogeneous === undefined) return undefined;
  return { quorum, ...(comparator && { comparator }), ...(homogeneous && { homogeneous }) };
}

/** Parses the value, or reports every problem at once, one per line. */
function checked<T>(schema: z.ZodType<T>, value: unknown): T {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const [first, ...others] = explainAll(result.error);
  const more = others.map(({ path: field, message }) => `\n  ${field === '' ? '' : `${field}: `}${message}`).join('');
  const at = first === undefined || first.path === '' ? {} : { path: first.path };
  throw new GridError('BAD_SPEC', `${first?.message ?? 'the value is not what was expected'}${more}`, { ...at, fix: SEE_REFERENCE });
}
