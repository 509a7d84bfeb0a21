import { z } from 'zod';

import { URL_FIX, urlProblem } from '#runtime/files/relative-path.ts';

import { Notify } from '../api/notices.ts';
import { BucketUrl, isBucketUrl, JobBuckets, PrefixUrl } from '../data/buckets.ts';
import { EnvironmentFields } from '../environments/environment-fields.ts';
import { fitsSession, SESSION_FIELDS } from '../exec/session.ts';
import { oneForm } from '../one-form.ts';
import { Label, MAX_SHARDS, SINGLE_UPLOAD_LIMIT } from '../primitives.ts';
import { KernelSettings } from './kernels/gpu-kernel.ts';
import { IndexRanges } from './index-ranges.ts';
import { ACCESS_FIELDS } from './job-access.ts';
import { type JobSpec, STDIN_TAKEN } from './job-spec.ts';
import { fitsKind } from './spec/kind-rules.ts';
import { CheckpointRule, DeadlineSeconds, Limits, Retry } from './spec/limits.ts';
import { Trust } from './spec/trust.ts';
import { MAX_NEEDS, When } from './needs.ts';
import { ParameterGrid } from './parameter-grid.ts';
import {
  Env,
  isOuterPattern,
  MAX_BUNDLES,
  MAX_OUTPUT_PATTERNS,
  NO_OUTPUTS,
  OkExitCodes,
  OnFailure,
  OUTPUT_INSIDE,
  OutputPattern,
  Run,
  withRunDefaults,
} from './process-fields.ts';
import { Constraints, Resources, RunnableKind } from './requirements.ts';
import { View } from './view.ts';
import { WorkerSettings } from './worker.ts';

/**
 * The file that users write for a job, in YAML or JSON; `corpgrid run` builds the same structure from flags. Paths are relative to the
 * file. The client packs the files that it names and submits a `JobSpec`, in which the shared fields have the same meaning.
 */

/** Jobs in one file. */
export const MAX_JOBS = 100;
/** One bundle is the working directory. */
const MAX_INPUTS = MAX_BUNDLES - 1;

const LocalText = z.string().superRefine((text, context) => {
  const problem = urlProblem(text);
  if (problem !== null) context.addIssue({ code: 'custom', message: `${problem}: ${URL_FIX}` });
});
const FilePath = LocalText.min(1, 'expected a path, relative to the job file').max(4096);
/** A local path or pattern, or one in a bucket. */
const InputPath = z.string().superRefine((text, context) => {
  const [issue] = (isBucketUrl(text) ? BucketUrl : FilePath).safeParse(text).error?.issues ?? [];
  if (issue !== undefined) context.addIssue({ code: 'custom', message: issue.message });
});
/** A kernel may have one source for each back end. */
const ModulePaths = z.union([FilePath, z.array(FilePath).min(1).max(3, 'expected at most one source for each back end')], {
  error: ({ input }) =>
    input === '' ? 'expected a path, relative to the job file' : 'expected a path, or up to three sources of a kernel',
});
const NEEDS_QUOTES = 'expected text or a number (YAML needs quotes around braces: "{shard}")';
const Argument = z.union([z.string().max(4096), z.number(), z.boolean()], { error: NEEDS_QUOTES }).transform(String);
const Arguments = z.array(Argument).max(64).default([]);
const Pattern = LocalText.min(1).max(1000);

/** Turns numbers and booleans into text, also those in a list or a record. Anything else is left for the schema to refuse. */
function asText(value: unknown): unknown {
  const scalar = (each: unknown): unknown => (typeof each === 'number' || typeof each === 'boolean' ? String(each) : each);
  if (Array.isArray(value)) return value.map(scalar);
  if (typeof value !== 'object' || value === null) return scalar(value);
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, scalar(each)]));
}

/** A single item stands for a list of one. */
function asList(value: unknown): unknown {
  const text = asText(value);
  return typeof text === 'string' ? [text] : text;
}

/** Checks the words one by one first, so that an unquoted `{file}` is reported at its position. */
const Command = z
  .preprocess(asText, z.unknown())
  .superRefine((run, context) => {
    for (const [n, word] of Array.isArray(run) ? run.entries() : []) {
      if (typeof word !== 'string') context.addIssue({ code: 'custom', path: [n], message: NEEDS_QUOTES });
    }
  })
  .pipe(Run);

/** One shard for each pack of files. Its input is the concatenated files, each followed by one newline. */
export const FileShards = z.strictObject({
  /** The folder whose files are packed, in byte order of their paths. Symbolic links are left out. */
  root: FilePath,
  /** Which files, as glob patterns for the path below the root. */
  include: z.array(Pattern).min(1).max(100).default(['**']),
  /** Files to leave out. A pattern that matches a folder leaves out everything in it. */
  exclude: z.array(Pattern).max(100).default([]),
  /** A pack is closed before it would grow past this. A larger file is a pack by itself. */
  shardKiB: z
    .number()
    .int()
    .min(1)
    .max(SINGLE_UPLOAD_LIMIT / 1024)
    .default(512),
  /** One shard for each file instead. The file is standard input with `module`, and in the working directory with `run`. */
  each: z.boolean().default(false),
});
export type FileShards = z.infer<typeof FileShards>;

/** Several of these give one shard for each combination. */
const Sources = z.strictObject({
  /** One shard for each matching file, or folder if the pattern ends in `/`, which is placed in its working directory. */
  each: z.preprocess(asList, z.array(InputPath).min(1).max(MAX_SHARDS)).exactOptional(),
  csv: FilePath.exactOptional(),
  /** One shard for each line of this file; the line is its standard input. */
  jsonl: FilePath.exactOptional(),
  /** One shard for each line of this file, as `{line}`. `-` is the standard input of the CLI. */
  lines: FilePath.exactOptional(),
  grid: ParameterGrid.exactOptional(),
  array: z
    .preprocess(asList, z.array(z.string()))
    .transform((parts) => parts.join(','))
    .pipe(IndexRanges)
    .exactOptional(),
});

/** The key of a job in the same file, or the id of an existing job. */
const NeededJob = z.string().min(1).max(120);

const Targets = z.preprocess((value) => [value].flat(), Notify).optional();

const Work = {
  kind: RunnableKind.default('wasm'),
  /** The WebAssembly module, the program or the kernel that every shard runs. */
  module: ModulePaths.optional(),
  args: Arguments,
  run: Command.optional(),
  worker: WorkerSettings.optional(),
  /** A folder or a tar archive. Default: the job file's folder with `run`, and none with `module`. */
  workdir: z.union([FilePath, z.literal(false)], { error: 'expected a folder, a .tar.gz file, or false' }).optional(),
  /** Files and folders that all shards share. */
  inputs: z
    .preprocess(asList, z.array(InputPath).max(MAX_INPUTS, `expected at most ${MAX_INPUTS} paths: name their folder instead`))
    .optional(),
  /** Patterns of files in the working directory that are never sent, and that shards do not see. */
  exclude: z.preprocess(asList, z.array(Pattern).max(100)).optional(),
  /** The file that is the standard input of every shard. `-` is the standard input of the CLI. */
  stdin: FilePath.optional(),
  /** Default for a command: all that it changes. Only a captured job may name paths outside the working directory. */
  outputs: z.preprocess(asList, z.array(OutputPattern.pipe(LocalText)).min(1).max(MAX_OUTPUT_PATTERNS)).optional(),
  /** The prefix in a bucket to which the coordinator writes the accepted results. */
  out: PrefixUrl.optional(),
  prune: JobBuckets.shape.prune,
  env: z.preprocess(asText, Env).optional(),
  environment: EnvironmentFields.optional(),
  okExitCodes: OkExitCodes.optional(),
  ...ACCESS_FIELDS,
  ...SESSION_FIELDS,
  kernel: KernelSettings.optional(),
  shards: oneForm(
    {
      count: z.strictObject({ count: z.number().int().min(1).max(MAX_SHARDS) }),
      files: z.strictObject({ files: FileShards }),
      each: Sources,
      csv: Sources,
      jsonl: Sources,
      lines: Sources,
      grid: Sources,
      array: Sources,
      outputsOf: z.strictObject({ outputsOf: NeededJob }),
    },
    'expected any of `each: clips/*.mov`, `csv: ./rows.csv`, `jsonl: ./lines.jsonl`, `lines: ./ids.txt`, `grid: { rate: [1, 2] }`, `array: 0-9`; or one of `count: 100`, `files: { root: ./texts }`, `outputsOf: other`',
  ).default({ count: 1 }),
  /** The shard that combines all outputs into one result. It runs the job's module unless it names another. */
  merge: z.strictObject({ module: ModulePaths.optional(), args: Arguments, kernel: KernelSettings.optional() }).optional(),
  needs: z.array(NeededJob).max(MAX_NEEDS).optional(),
  when: When.optional(),
  /** The jobs whose output files are in the working directory. `each` then matches those instead of local files. */
  from: z
    .preprocess(
      asList,
      z.array(NeededJob, 'expected a job, or a list such as [split, index]').min(1, 'expected at least one job').max(MAX_NEEDS),
    )
    .optional(),
  limits: Limits.prefault({}),
  /** Set for a command without a given memory limit (auto-memory.ts). */
  autoMemory: z.literal(true).optional(),
  quorum: z.number().int().min(1).max(9).optional(),
  trust: Trust.optional(),
  maxFailures: z.number().int().min(1).max(100).optional(),
  onFailure: OnFailure.optional(),
  cache: z.boolean().optional(),
  copies: z.boolean().optional(),
  watch: z
    .literal([true, false, 'on', 'off'], 'expected true, false, on or off')
    // A spec has this field only to turn the default off.
    .transform((value) => (value === false || value === 'off' ? false : undefined))
    .optional(),
  maxParallel: z.number().int().min(1).max(MAX_SHARDS).optional(),
  retry: Retry.optional(),
  checkpoint: CheckpointRule.optional(),
  priority: z.number().int().min(-100).max(100).optional(),
  deadlineSeconds: DeadlineSeconds.optional(),
  tenant: Label.optional(),
  resources: Resources.optional(),
  constraints: Constraints.optional(),
  view: View.optional(),
  notify: Targets,
};

/** The fields of a job as users write them, before defaults. */
export type JobFields = z.input<z.ZodObject<typeof Work>>;

const Version = z.literal(1, {
  error: ({ input }) => (input === '1' ? 'expected 1 without quotes' : 'expected 1, the only version of job files'),
});

type Work = z.output<z.ZodObject<typeof Work>>;

/** A command without `outputs` returns its changes. The result of a persistent worker is its reply. */
function withChanges<Job extends Work>(work: Job): Job & Pick<JobSpec, 'changes'> {
  if (work.outputs?.[0] === NO_OUTPUTS) return { ...work, outputs: undefined };
  return work.run !== undefined && (work.outputs ?? work.worker) === undefined ? { ...work, changes: true } : work;
}

function checkWork(work: Work, context: z.RefinementCtx): void {
  fitsSession(work, context);
  fitsKind(work, context);
  const refuse = (path: (string | number)[], message: string): void => context.addIssue({ code: 'custom', path, message });
  if (work.quorum !== undefined && work.trust !== undefined) refuse(['trust'], 'replaces quorum: remove one of the two');
  for (const [path, module] of [
    [['module'], work.module],
    [['merge', 'module'], work.merge?.module],
  ] as const) {
    if (Array.isArray(module) && work.kind !== 'kernel') refuse([...path], 'only `kind: kernel` takes several files: give one path');
  }
  if (work.outputs?.includes(NO_OUTPUTS) === true && work.outputs.length > 1)
    refuse(['outputs'], '`none` cannot be combined with patterns: write ./none for a file of that name');
  if (work.outputs?.[0] === NO_OUTPUTS && work.publish !== undefined)
    refuse(['outputs'], 'a session saves its files: name them, or leave this out');
  const outer = work.environment && work.environment.capture === true ? -1 : (work.outputs?.findIndex(isOuterPattern) ?? -1);
  if (outer >= 0) refuse(['outputs', outer], `${OUTPUT_INSIDE}, unless the job has --capture`);
  if (work.stdin !== undefined && 'jsonl' in work.shards) refuse(['stdin'], STDIN_TAKEN);
  if (work.stdin === '-' && 'lines' in work.shards && work.shards.lines === '-')
    refuse(['stdin'], 'the standard input already has the list of lines: put one of the two into a file');
  if ('each' in work.shards && new Set(work.shards.each.map(isBucketUrl)).size > 1)
    refuse(['shards', 'each'], 'the patterns must all be s3:// URLs, or none of them: submit two jobs');
  if ('each' in work.shards && work.kind !== 'process') {
    refuse(['shards', 'each'], 'only `kind: process` has a working directory: use `files: { root: …, each: true }` for standard input');
  }
}

const Name = z.preprocess(asText, Label);

/** A file with one job. */
export const JobFile = z.preprocess(
  withRunDefaults,
  z
    .strictObject({ version: Version, name: Name, ...Work })
    .superRefine(checkWork)
    .transform(withChanges),
);
export type JobFile = z.infer<typeof JobFile>;

/** A file with several jobs, which may depend on each other by name. */
export const JobsFile = z.strictObject({
  version: Version,
  notify: Targets,
  jobs: z
    .record(
      Label,
      z.preprocess(
        withRunDefaults,
        z
          .strictObject({ name: Name.optional(), ...Work })
          .superRefine(checkWork)
          .transform(withChanges),
      ),
    )
    .refine((jobs) => Object.keys(jobs).length > 0, 'expected at least one job')
    .refine((jobs) => Object.keys(jobs).length <= MAX_JOBS, `expected at most ${MAX_JOBS} jobs`),
});
export type JobsFile = z.infer<typeof JobsFile>;
/** One job, from a file with one job or with several. */
export type FileWork = JobsFile['jobs'][string];
