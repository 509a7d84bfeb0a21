import { z } from 'zod';

import { pathProblem } from '#runtime/files/relative-path.ts';

import { isSession, SESSION_DEFAULTS } from '../exec/session.ts';
import { UNLIMITED_OUTPUT_MIB } from '../exec/workspace.ts';
import { isRecord } from '../json-value.ts';
import { ObjectRef } from '../primitives.ts';
import { DEFAULT_RUN_MIB } from '../agent/auto-memory.ts';

/** The fields that only `kind: process` has. Job files and job specs share them. */

export const MAX_RUN_ARGUMENTS = 100_000;
/** Linux passes 128 KiB in one argument, including its final NUL. */
const MAX_RUN_ARGUMENT_LENGTH = 131_071;
export const MAX_BUNDLES = 64;
export const MAX_BUNDLE_PARTS = 128;
/** With longer folders, the largest job would not fit into a request. */
export const MAX_PART_FOLDER_LENGTH = 128;
/** The coordinator holds the reusable results of a job with `cache` in memory while the job starts. */
export const MAX_CACHED_SHARDS = 100_000;

/** A command: shell text for `/bin/sh -c`, or a program and its arguments, which no shell interprets. */
export const Run = z.union(
  [
    z.string().min(1).max(MAX_RUN_ARGUMENT_LENGTH),
    z
      .array(z.string().max(MAX_RUN_ARGUMENT_LENGTH))
      .min(1)
      .max(MAX_RUN_ARGUMENTS, `expected at most ${MAX_RUN_ARGUMENTS} arguments: let the shard expand a pattern, as in sh -c 'cat in/*'`)
      .refine(([program]) => program !== '', 'the name of the program is empty'),
  ],
  {
    error: `expected shell text, or a list of at most ${MAX_RUN_ARGUMENTS} arguments, each of at most ${MAX_RUN_ARGUMENT_LENGTH} characters`,
  },
);
export type Run = z.infer<typeof Run>;

export const VariableName = z
  .string()
  .max(200)
  .regex(/^[A-Za-z_]\w*$/, 'expected a variable name of letters, digits and _ that does not start with a digit')
  .refine((name) => !name.startsWith('CORPGRID_'), 'names that start with CORPGRID_ are reserved')
  // The agent link cannot carry this key.
  .refine((name) => name !== '__keys__', 'the name __keys__ is reserved');

export const Env = z
  .record(VariableName, z.string().max(MAX_RUN_ARGUMENT_LENGTH))
  .refine((env) => Object.keys(env).length <= 256, 'expected at most 256 variables');

export const OUTPUT_INSIDE = 'expected a path inside the working directory';

export function isOuterPattern(pattern: string): boolean {
  return pattern.startsWith('/') || pattern.split('/').includes('..');
}

export const OutputPattern = z.string().min(1).max(1000);
export const MAX_OUTPUT_PATTERNS = 64;
/** As `outputs` of a job file: the command returns only its standard output. */
export const NO_OUTPUTS = 'none';

/** Globs for the files to collect from the working directory. A pattern that matches a folder takes all files in it. */
export const OutputPatterns = z
  .array(OutputPattern.refine((pattern) => !isOuterPattern(pattern), OUTPUT_INSIDE))
  .min(1)
  .max(MAX_OUTPUT_PATTERNS);

export const OkExitCodes = z.array(z.number().int().min(0).max(255)).min(1).max(256);

/** A file set with a range of a tree's entries. Its paths are relative to `folder`, so a renamed folder keeps its objects. */
export const BundlePart = ObjectRef.extend({
  folder: z
    .string()
    .max(MAX_PART_FOLDER_LENGTH)
    .refine((folder) => pathProblem(folder) === null, 'expected a relative path without "." or ".."')
    .optional(),
});
export type BundlePart = z.infer<typeof BundlePart>;

/** A file set (runtime/files/file-set.ts) that every shard finds in its working directory. Later bundles take precedence. */
export const Bundle = z.strictObject({
  object: ObjectRef,
  /** The file sets that a large tree is stored as. `object` is then only their name (runtime/files/file-set-parts.ts). */
  parts: z
    .array(BundlePart)
    .min(2)
    .max(MAX_BUNDLE_PARTS)
    .refine((parts) => new Set(parts.map(({ sha256, folder = '' }) => sha256 + folder)).size === parts.length, 'expected no part twice')
    .optional(),
  /** Agents ignore it, but it is part of the settings that votes sign. */
  readOnly: z.boolean().optional(),
});
export type Bundle = z.infer<typeof Bundle>;

/** The stored objects of a bundle. */
export function fileSetsOf({ object, parts }: Bundle): readonly BundlePart[] {
  return parts ?? [object];
}

/** Signals that can ask a command for a checkpoint. */
export const CheckpointSignal = z.enum(['SIGUSR1', 'SIGUSR2', 'SIGHUP']);
export type CheckpointSignal = z.infer<typeof CheckpointSignal>;

/** What a failed shard means for the others. The default is `continue` with `run`, and `stop` otherwise. */
export const OnFailure = z.enum(['stop', 'continue']);

const RUN_DEFAULTS = { kind: 'process', quorum: 1, maxFailures: 1 };
export const RUN_LIMITS = { memoryMiB: DEFAULT_RUN_MIB, timeoutSeconds: 24 * 3600, outputMiB: 4096 };
const DEFAULT_SCRATCH_MIB = 10_240;
const SESSION_LIMITS = { ...RUN_LIMITS, outputMiB: UNLIMITED_OUTPUT_MIB, scratchMiB: DEFAULT_SCRATCH_MIB };

export function scratchMiBOf(limits: { readonly scratchMiB?: number | undefined; readonly outputMiB: number }): number {
  return limits.scratchMiB ?? Math.max(DEFAULT_SCRATCH_MIB, 2 * limits.outputMiB);
}

function withDefaults(given: Record<string, unknown>, defaults: Record<string, unknown>): Record<string, unknown> {
  return { ...defaults, ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)) };
}

/** Gives an unparsed job with `run` the defaults that suit real programs. Returns any other value unchanged. */
export function withRunDefaults(job: unknown): unknown {
  if (!isRecord(job) || job['run'] === undefined) return job;
  const { limits = {}, trust, resources } = job;
  const { quorum: _quorum, ...withoutQuorum } = RUN_DEFAULTS;
  const filled = withDefaults(job, { ...(trust === undefined ? RUN_DEFAULTS : withoutQuorum), ...(isSession(job) && SESSION_DEFAULTS) });
  if (![limits, resources].some((given) => isRecord(given) && given['memoryMiB'] !== undefined)) filled['autoMemory'] = true;
  if (!isRecord(limits)) return { ...filled, limits };
  return { ...filled, limits: withDefaults(limits, isSession(job) && limits['outputMiB'] === undefined ? SESSION_LIMITS : RUN_LIMITS) };
}
