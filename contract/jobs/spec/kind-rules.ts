import type { z } from 'zod';

import type { JobBuckets } from '../../data/buckets.ts';
import { MIB, SINGLE_UPLOAD_LIMIT } from '../../primitives.ts';
import { awaitedUrls } from '../job-sources.ts';
import { checkKernelJob, type KernelFields, type Refuse } from '../kernels/kernel-rules.ts';
import type { RunnableKind } from '../requirements.ts';
import type { Shards } from '../shard-sources.ts';
import { fitsWorker, type WorkerFields } from '../worker.ts';
import { type CheckpointRule, type Limits, maxCheckpointBytes } from './limits.ts';

/** Only a job of `kind: process` may have higher limits. */
const MODULE_LIMITS = { timeoutSeconds: 24 * 3600, outputMiB: 1024 };

/** The limit of WebAssembly: 65,536 pages. */
const MAX_MODULE_MIB = 4096;

/** The rules that only one kind of job has. */
const KIND_CHECKS: Readonly<Record<RunnableKind, readonly ((fields: KindFields, refuse: Refuse) => void)[]>> = {
  wasm: [checkWasmMemory, refuseKernelFields, refuseProcessFields],
  process: [refuseKernelFields, checkProcess, fitsWorker, checkFramedOutputLimit],
  kernel: [checkKernel, refuseProcessFields],
};

/** Adds an issue for each field that the job's kind does not support. */
export function fitsKind(fields: KindFields, context: z.RefinementCtx): void {
  for (const check of KIND_CHECKS[fields.kind]) check(fields, (path, message) => context.addIssue({ code: 'custom', path, message }));
}

function checkWasmMemory({ limits }: KindFields, refuse: Refuse): void {
  if (limits.memoryMiB > MAX_MODULE_MIB) refuse(['limits', 'memoryMiB'], `a WebAssembly module has at most ${MAX_MODULE_MIB}`);
}

const PROCESS_FIELDS = [
  'environment',
  'builtEnvironment',
  'run',
  'env',
  'stdin',
  'outputs',
  'changes',
  'okExitCodes',
  'bundles',
  'fileTimes',
  'workdir',
  'inputs',
  'from',
  'network',
  'mounts',
  'secrets',
  'worker',
] as const;

/** The paths of the settings that only the process-tree sandbox supports. */
function processSettingsOf(fields: KindFields): string[][] {
  const { limits, checkpoint, buckets } = fields;
  return [
    ...PROCESS_FIELDS.filter((name) => fields[name] !== undefined).map((name) => [name]),
    ...(['processes', 'scratchMiB'] as const).filter((name) => limits[name] !== undefined).map((name) => ['limits', name]),
    ...(awaitedUrls({ buckets }).length === 0 ? [] : [['buckets']]),
    ...(checkpoint?.signal === undefined ? [] : [['checkpoint', 'signal']]),
  ];
}

function raisedLimitsOf(limits: Limits): (keyof typeof MODULE_LIMITS)[] {
  return (['timeoutSeconds', 'outputMiB'] as const).filter((name) => limits[name] > MODULE_LIMITS[name]);
}

function refuseProcessFields(fields: KindFields, refuse: Refuse): void {
  if (fields.module === undefined && fields.run === undefined) refuse(['module'], MISSING_MODULE);
  for (const path of processSettingsOf(fields)) refuse(path, 'only `kind: process` supports this: change the kind, or leave it out');
  for (const name of raisedLimitsOf(fields.limits)) refuse(['limits', name], `expected at most ${MODULE_LIMITS[name]}`);
}

const MISSING_MODULE = 'is missing: name the file to run, or give a command in `run`';

function checkProcess({ module, run, args, merge, outputs, changes, stdin, from }: KindFields, refuse: Refuse): void {
  if (changes !== undefined && run === undefined) refuse(['changes'], 'belongs to `run`: name the files of a module in `outputs`');
  if (changes !== undefined && outputs !== undefined) refuse(['changes'], '`outputs` replaces `changes`: leave one of the two out');
  if (stdin !== undefined && run === undefined) refuse(['stdin'], 'belongs to `run`: give a module its input with `shards`');
  if (run === undefined && module === undefined) refuse(['module'], MISSING_MODULE);
  if (run !== undefined && module !== undefined) refuse(['run'], '`run` replaces `module`: leave one of the two out');
  if (run !== undefined && args.length > 0) refuse(['args'], '`args` belongs to `module`: write the arguments in `run`');
  if (merge !== undefined && (run !== undefined || outputs !== undefined)) {
    refuse(['merge'], 'cannot be combined with `run` or `outputs`: use a second job with `from: [this job]`');
  } else if (merge !== undefined && from !== undefined) refuse(['merge'], 'cannot be combined with `from`: merge in a further job');
}

/** The input of a merge and the reply of a worker give an output's length in 32 bits. */
function checkFramedOutputLimit({ limits, merge, worker }: KindFields, refuse: Refuse): void {
  const field = merge === undefined ? worker !== undefined && 'worker' : 'merge';
  if (field === false || limits.outputMiB * MIB <= SINGLE_UPLOAD_LIMIT) return;
  refuse(
    ['limits', 'outputMiB'],
    `expected at most ${SINGLE_UPLOAD_LIMIT / MIB} with \`${field}\`: write larger results to files in \`outputs\``,
  );
}

function refuseKernelFields({ kernel, merge }: KindFields, refuse: Refuse): void {
  const message = 'requires `kind: kernel`: set that kind, or leave it out';
  if (kernel !== undefined) refuse(['kernel'], message);
  if (merge?.kernel !== undefined) refuse(['merge', 'kernel'], message);
}

function checkKernel(fields: KindFields, refuse: Refuse): void {
  checkKernelJob(fields, fields.checkpoint === undefined ? null : maxCheckpointBytes(fields.limits), refuse);
}

interface KindFields
  extends
    KernelFields,
    Pick<WorkerFields, 'cache' | 'quorum'>,
    Readonly<Partial<Record<(typeof PROCESS_FIELDS)[number] | 'module', unknown>>> {
  readonly kind: RunnableKind;
  readonly limits: Limits;
  readonly checkpoint?: CheckpointRule | undefined;
  readonly buckets?: JobBuckets | undefined;
}

export function writesInputFiles({ shards }: { readonly shards: Shards }): boolean {
  return ('table' in shards && shards.table.placeFiles === true) || ('inputs' in shards && shards.extract === true);
}

/** Whether the job's program may take a shard's values from environment variables. A plain native module takes only arguments. */
export function mayReadVariables(spec: KindFields & { readonly shards: Shards }): boolean {
  if (spec.kind !== 'process') return false;
  const hasVariables = 'array' in spec.shards || ('table' in spec.shards && spec.shards.table.columns.length > 0);
  if (hasVariables || spec.checkpoint !== undefined || writesInputFiles(spec)) return true;
  return processSettingsOf(spec).length + raisedLimitsOf(spec.limits).length > 0;
}
