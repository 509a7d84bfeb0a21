import { z } from 'zod';

import { SubmittedUpload } from '../data/job-upload.ts';
import { Notify } from '../api/notices.ts';
import { JobBuckets } from '../data/buckets.ts';
import { BuiltEnvironment } from '../environments/built-environment.ts';
import { type BuildOrder, EnvironmentRequest } from '../environments/environment-request.ts';
import { type EnvironmentBuild, type EnvironmentForm, fitsPlatforms } from '../environments/job-platforms.ts';
import { fitsSession, SESSION_FIELDS } from '../exec/session.ts';
import { Project } from '../exec/workspace.ts';
import type { ReplicaPurpose, ServerOrder } from '../inference/model-server.ts';
import { JobId, Label, MAX_SHARDS, ObjectRef } from '../primitives.ts';
import { findUnstorableText } from '../unstorable-text.ts';
import { FileRoles } from './spec/file-roles.ts';
import { FileTimesRef } from './file-times.ts';
import { indexCount } from './index-ranges.ts';
import { ACCESS_FIELDS, hasEffects, withEffectDefaults } from './job-access.ts';
import { awaitedSources, bucketsProblem, type Received } from './job-sources.ts';
import { KernelLaunch, KernelSettings } from './kernels/gpu-kernel.ts';
import { checkWhen, MAX_NEEDS, When } from './needs.ts';
import { fitsOpen, OpenSettings, withOpenDefaults } from './open-job.ts';
import { combinationOf, gridSize, longestValues } from './parameter-grid.ts';
import { isPrivateJob } from './private-job.ts';
import {
  Bundle,
  Env,
  MAX_BUNDLES,
  MAX_CACHED_SHARDS,
  OkExitCodes,
  OnFailure,
  OutputPatterns,
  Run,
  withRunDefaults,
} from './process-fields.ts';
import { Constraints, Resources, RunnableKind } from './requirements.ts';
import { Shards } from './shard-sources.ts';
import { fitsKind, mayReadVariables, writesInputFiles } from './spec/kind-rules.ts';
import { CheckpointRule, DeadlineSeconds, Limits, Retry } from './spec/limits.ts';
import { isVerified, quorumOf, Trust } from './spec/trust.ts';
import { View } from './view.ts';
import { WorkerSettings } from './worker.ts';

/**
 * A job as it is submitted and stored: every file is already an object in the store. Users write a job file (`job-file.ts`) or a
 * `corpgrid run` command, which the client packs into this. `shard-command.ts` fills in the placeholders.
 */

const Argument = z.string().max(4096);

/**
 * One more shard that runs when every map shard is provisionally accepted. Its standard input is all their outputs in
 * shard order, each preceded by its length (unsigned 32-bit, little-endian). Its output is the job's result.
 */
export const Merge = z.strictObject({
  module: ObjectRef,
  args: z.array(Argument).max(64).default([]),
  /** The launch of a kernel job's merge shard. Its module has the languages of the job's. */
  kernel: KernelSettings.optional(),
});

const Fields = z.strictObject({
  version: z.literal(1, 'expected 1, the only version of job specs'),
  name: Label,
  kind: RunnableKind,
  /** A job has either `module` or `run`. */
  module: ObjectRef.optional(),
  args: z.array(Argument).max(64).default([]),
  run: Run.optional(),
  /** The command is started once, and serves many shards. */
  worker: WorkerSettings.optional(),
  env: Env.optional(),
  /** The standard input of every shard. */
  stdin: ObjectRef.optional(),
  bundles: z.array(Bundle).min(1).max(MAX_BUNDLES).optional(),
  /** Without this list, all files have the same time. The coordinator removes it if the job could then not run. */
  fileTimes: FileTimesRef.optional(),
  fileRoles: FileRoles.optional(),
  /** The job waits until the grid has built this, and the coordinator then sets `builtEnvironment`. */
  environment: EnvironmentRequest.optional(),
  /** Mounted read-only in every shard's sandbox. */
  builtEnvironment: BuiltEnvironment.optional(),
  /** With these, a shard's result is the file set of the matching files. Without them it is the standard output. */
  outputs: OutputPatterns.optional(),
  /** In place of `outputs`: the output stays stdout, and its attachment is the file set of all that the command created, changed or deleted. */
  changes: z.literal(true, 'expected true: leave it out for a command that returns only its standard output').optional(),
  /** Default: 0. */
  okExitCodes: OkExitCodes.optional(),
  ...ACCESS_FIELDS,
  ...SESSION_FIELDS,
  project: Project.optional(),
  kernel: KernelLaunch.optional(),
  shards: Shards,
  /** In place of `shards`: the client appends them while the job runs. */
  open: OpenSettings.optional(),
  merge: Merge.optional(),
  limits: Limits.default({ memoryMiB: 256, timeoutSeconds: 300, outputMiB: 64 }),
  /** Set for a command without a given memory limit (auto-memory.ts). */
  autoMemory: z.literal(true).optional(),
  /** How many equal votes from different devices accept a shard. With 1, no second device verifies a result. */
  quorum: z.number().int().min(1).max(9).default(2),
  /** Replaces `quorum`. */
  trust: Trust.optional(),
  /** The number of failed attempts at which a shard fails. */
  maxFailures: z.number().int().min(1).max(100).default(5),
  onFailure: OnFailure.optional(),
  /** Shards that equal an accepted shard of an earlier job of the same person take its result. */
  cache: z.boolean().optional(),
  /** Attempts of this job that may run at the same time. */
  maxParallel: z.number().int().min(1).max(MAX_SHARDS).optional(),
  /** False: a suspended or overdue shard gets no spare copy. */
  copies: z.boolean().optional(),
  /** False: the sandbox does not record which files a command looked for and did not find. */
  watch: z.boolean().optional(),
  retry: Retry.optional(),
  checkpoint: CheckpointRule.optional(),
  /** Higher first, among the jobs of one tenant. */
  priority: z.number().int().min(-100).max(100).default(0),
  /** Seconds from submission. Among jobs of equal priority, the earliest deadline goes first. A job fails when its deadline passes. */
  deadlineSeconds: DeadlineSeconds.optional(),
  /** Jobs that must be done before this one begins. Without `when` it fails if one of them fails or is cancelled. */
  needs: z.array(JobId).max(MAX_NEEDS).optional(),
  when: When.optional(),
  /** Jobs whose output files this one starts with. It waits for them as with `needs`. */
  from: z.array(JobId).min(1).max(MAX_NEEDS).optional(),
  buckets: JobBuckets.optional(),
  /** Default: the tenant of the API key. Naming another tenant requires an admin key. */
  tenant: Label.optional(),
  resources: Resources.optional(),
  constraints: Constraints.optional(),
  view: View.optional(),
});

/** The limit of a shard's arguments after substitution, in characters. It equals the limit of arguments without placeholders. */
const MAX_FILLED = 64 * 4096;

/** False for the fields that only the coordinator sets. */
export const isSpecField = (name: string): boolean => Object.hasOwn(Fields.shape, name);

const CheckedFields = Fields.superRefine(fitsKind).superRefine((spec, context) => {
  fitsOpen(spec, context);
  fitsSession(spec, context);
  checkWhen(spec, (path, message) => context.addIssue({ code: 'custom', path, message }));
  const { shards, args } = spec;
  const path = findUnstorableText(spec);
  if (path !== null)
    context.addIssue({ code: 'custom', path, message: 'it contains U+0000 or an unpaired surrogate, which cannot be stored' });
  if (spec.kind !== 'process' && writesInputFiles(spec)) {
    context.addIssue({ code: 'custom', path: ['shards'], message: 'only `kind: process` has a working directory for input files' });
  }
  const unfit = bucketsProblem(spec);
  if (unfit !== null) context.addIssue({ code: 'custom', path: ['buckets'], message: unfit });
  if ('each' in shards && spec.from === undefined && spec.buckets?.each === undefined) {
    context.addIssue({ code: 'custom', path: ['shards', 'each'], message: 'matches the output files of other jobs: name them in `from`' });
  }
  if (hasEffects(spec) && (quorumOf(spec) > 1 || (spec.trust !== undefined && 'maxError' in spec.trust))) {
    const message = 'a job with a network or secrets runs each shard once, because it may have effects: use a quorum of 1';
    context.addIssue({ code: 'custom', path: [spec.trust === undefined ? 'quorum' : 'trust'], message });
  }
  if (spec.stdin !== undefined && fillsStandardInput(spec)) context.addIssue({ code: 'custom', path: ['stdin'], message: STDIN_TAKEN });
  const shadowed = spec.secrets?.find((name) => Object.hasOwn(spec.env ?? {}, name));
  if (shadowed !== undefined)
    context.addIssue({ code: 'custom', path: ['env', shadowed], message: 'a secret has this name too: leave one out' });
  const uncacheable = cacheProblem(spec);
  if (uncacheable !== null) context.addIssue({ code: 'custom', path: ['cache'], message: uncacheable });
  if (spec.environment !== undefined && spec.builtEnvironment !== undefined) {
    context.addIssue({ code: 'custom', path: ['builtEnvironment'], message: 'replaces `environment`: leave one of the two out' });
  }
  fitsPlatforms(spec, context);
  if (!('grid' in shards)) return;
  const longest = longestValues(shards.grid);
  const length = args.reduce((sum, arg) => sum + filledLength(arg, longest), 0);
  if (length > MAX_FILLED) {
    const message = `with the longest values of the grid they have ${length} characters; ${MAX_FILLED} are allowed for one shard`;
    context.addIssue({ code: 'custom', path: ['args'], message });
  }
  // A program may read a parameter from its environment variable instead.
  for (const name of mayReadVariables(spec) ? [] : Object.keys(shards.grid)) {
    if (args.some((arg) => arg.includes(`{${name}}`))) continue;
    context.addIssue({
      code: 'custom',
      path: ['shards', 'grid', name],
      message: `no argument uses {${name}}: add it to args, or remove the parameter`,
    });
  }
});
export const JobSpec = z.preprocess((job) => withEffectDefaults(withRunDefaults(withOpenDefaults(job))), CheckedFields);
export type JobSpec = z.infer<typeof Fields> & {
  /** Only the coordinator sets these: the job from which this one inherited accepted shards, and their number. */
  readonly retryOf?: string | undefined;
  readonly inheritedShards?: number | undefined;
  readonly earlierRuns?: readonly EarlierRun[] | undefined;
  /** Only the coordinator sets this: the job whose marked shards this one repeats. */
  readonly repairOf?: string | undefined;
  /** With `cache`, the coordinator sets this when the job starts. */
  readonly reusedShards?: number | undefined;
  /** The coordinator sets this for a process job: its inputs are regular files. Only manifests and a migration read it. */
  readonly regularInputs?: true | undefined;
  /** Set by the coordinator: results are compared, and all agents can show a program exactly the job's cores. */
  readonly exactCores?: true | undefined;
  /** Set by the coordinator for a session that saves a workspace: the job whose work it continues, and the objects of that work. */
  readonly workspace?: { readonly from?: string; readonly start: readonly ObjectRef[] } | undefined;
  /** The coordinator sets this for a process job if only admins have chosen what it runs. See actors/job/local-agent-work.ts. */
  readonly byAdmin?: true | undefined;
  /** The job builds the environment of a model server. */
  readonly forServer?: true | undefined;
  /** With `environment`, the coordinator sets this when it has found or started the build. `builder` comes with `builtEnvironment`. */
  readonly environmentBuild?: EnvironmentBuild | undefined;
  /**
   * The coordinator sets this if `environment` is built for several platforms. `builtEnvironment` is then the first, once all have ended.
   */
  readonly environmentForms?: readonly EnvironmentForm[] | undefined;
  /** With `from` or inputs in buckets, the coordinator sets this when the job starts. */
  readonly received?: Received | undefined;
  /** The coordinator sets this if the job reads results of a job with secrets, also through other jobs. They may contain the secrets. */
  readonly fromSecrets?: true | undefined;
  /** The coordinator sets this for a job with `cache`: who has set each of its secrets, and when. */
  readonly secretVersions?: readonly string[] | undefined;
  /** Only the coordinator creates such jobs. The one shard builds this environment instead of running a command. */
  readonly build?: BuildOrder | undefined;
  /** Only the coordinator sets this hash. Jobs that have the same differ only in their shards and priority, and share their workers. */
  readonly workerGroup?: string | undefined;
  /** Only the coordinator creates such jobs: the id of the deployment whose turns are its shards. */
  readonly deployment?: string | undefined;
  /** Only the coordinator creates such jobs: a replica of a model server. */
  readonly server?: { readonly order: ServerOrder; readonly purpose: ReplicaPurpose } | undefined;
  /** Only the coordinator sets this, for the jobs of a schedule's run. */
  readonly schedule?: { readonly name: string; readonly dueAt: number } | undefined;
};

/** A job that computed some inherited results of a retry with other files or limits, and the files that its votes sign. */
export interface EarlierRun {
  readonly job: string;
  readonly bundles?: Bundle[] | undefined;
  readonly table?: ObjectRef | undefined;
  readonly fileTimes?: ObjectRef | undefined;
  /** Only if a repair has changed them. */
  readonly settings?: Pick<z.infer<typeof Fields>, 'env' | 'run' | 'stdin'> | undefined;
}

function cacheProblem(spec: z.infer<typeof Fields>): string | null {
  if (spec.cache !== true) return null;
  if (spec.run === undefined) return 'only the results of a command in `run` can be reused: remove `cache`';
  const isTooLarge = !('outputsOf' in spec.shards) && mapShardCount(spec) > MAX_CACHED_SHARDS;
  return isTooLarge ? `results are reused in jobs of at most ${MAX_CACHED_SHARDS} shards: split the job, or remove \`cache\`` : null;
}

export const STDIN_TAKEN = 'each shard already has its own standard input: share the data as an input file instead';

function fillsStandardInput(spec: Pick<JobSpec, 'shards'>): boolean {
  const { shards } = spec;
  return !writesInputFiles(spec) && ('inputs' in shards || 'outputsOf' in shards || ('table' in shards && shards.table.packs.length > 0));
}

/** Whether the other shards keep running after one has failed. */
export function continuesOnFailure({ onFailure, run }: Pick<JobSpec, 'onFailure' | 'run'>): boolean {
  return onFailure === undefined ? run !== undefined : onFailure === 'continue';
}

/**
 * Whether the process ids of the job's sandboxes start at random numbers. Results that are compared must not depend on chance, and neither
 * must the files of an environment.
 */
export function hasRandomIds(spec: JobSpec): boolean {
  return spec.kind === 'process' && !isVerified(spec) && spec.build === undefined;
}

/** Whether agents are asked to record which files the job's command did not find. Nobody would read the records of the grid's own jobs. */
export function isWatched({ id, spec }: { readonly id: string; readonly spec: JobSpec }): boolean {
  const isInternal = (spec.build ?? spec.deployment ?? spec.server) !== undefined || isPrivateJob(id);
  return spec.run !== undefined && spec.watch !== false && !isInternal;
}

/**
 * A spec with an id that the client chose, which makes submitting idempotent. `notify` is beside the spec, which devices and receipts see.
 */
export const Submission = z.strictObject({ id: JobId, spec: JobSpec, notify: Notify.optional(), upload: SubmittedUpload.optional() });
export type Submission = z.infer<typeof Submission>;

/** A job with `each` counts as one shard until it has the files of its sources, and an open job as none until it is closed. */
export function mapShardCount({ shards }: Pick<JobSpec, 'shards'>): number {
  if ('each' in shards) return 1;
  if ('appended' in shards) return 0;
  if ('inputs' in shards) return shards.inputs.length;
  if ('grid' in shards) return gridSize(shards.grid);
  if ('array' in shards) return indexCount(shards.array);
  if ('table' in shards) return shards.table.count;
  if (shards.count === undefined) throw new Error('the shard count of a job with outputsOf is not known yet');
  return shards.count;
}

/** Map shards plus the merge shard, which has the highest index. */
export function shardCount(spec: JobSpec): number {
  return mapShardCount(spec) + (spec.merge ? 1 : 0);
}

/** Input object of a map shard; undefined when the job is a plain count. */
export function inputOf(spec: JobSpec, index: number): ObjectRef | undefined {
  return 'inputs' in spec.shards ? spec.shards.inputs[index] : undefined;
}

/**
 * The arguments of one shard with `{shard}`, `{shards}` and grid parameters filled in. Votes sign these, so the rule must not change.
 * `shard-command.ts` fills in the other placeholders, whose values follow from the spec.
 */
export function argumentsOf(spec: JobSpec, index: number): string[] {
  const shards = mapShardCount(spec);
  if (index === shards && spec.merge) return spec.merge.args.map((arg) => fillArgument(arg, shards, index));
  const combination = 'grid' in spec.shards ? combinationOf(spec.shards.grid, index) : new Map<string, string>();
  return spec.args.map((arg) => fillArgument(arg, shards, index, combination));
}

const PLACEHOLDER = /\{([A-Za-z][A-Za-z0-9_-]*)\}/g;

/** The maximum length of an argument after substitution. It is computed without building the string, which may be too long. */
function filledLength(template: string, longest: ReadonlyMap<string, number>): number {
  let length = template.length;
  for (const [whole, name = ''] of template.matchAll(PLACEHOLDER)) length += (longest.get(name) ?? whole.length) - whole.length;
  return length;
}

/** Substitutes in one pass, so a value that looks like a placeholder stays unchanged. */
function fillArgument(template: string, shards: number, index: number, values: ReadonlyMap<string, string> = new Map()): string {
  return template.replaceAll(PLACEHOLDER, (whole, name: string) => {
    if (name === 'shard') return String(index);
    if (name === 'shards') return String(shards);
    return values.get(name) ?? whole;
  });
}

/** The job's dependencies, without duplicates. */
export function needsOf(spec: Pick<JobSpec, 'needs' | 'shards' | 'from' | 'received'>): string[] {
  const { needs = [], shards } = spec;
  return [...new Set([...needs, ...('outputsOf' in shards ? [shards.outputsOf] : []), ...awaitedSources(spec)])];
}
