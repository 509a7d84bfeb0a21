import { z } from 'zod';

import { PrefixUrl } from '../data/buckets.ts';
import { Project } from '../exec/workspace.ts';
import { FileTimesRef } from '../jobs/file-times.ts';
import { Limits } from '../jobs/spec/limits.ts';
import { Bundle, Env, MAX_BUNDLES, Run } from '../jobs/process-fields.ts';
import { Constraints, Resources } from '../jobs/requirements.ts';
import { ShardTable } from '../jobs/shard-table.ts';
import { MAX_SHARDS, ObjectRef } from '../primitives.ts';

/** What a retry does differently from its job. */
export const RetryChanges = z.strictObject({
  /** Omitted limits keep the values of the original job. */
  limits: z
    .strictObject({
      memoryMiB: Limits.shape.memoryMiB.unwrap().optional(),
      timeoutSeconds: Limits.shape.timeoutSeconds.unwrap().optional(),
      outputMiB: Limits.shape.outputMiB.unwrap().optional(),
      processes: Limits.shape.processes,
      scratchMiB: Limits.shape.scratchMiB,
    })
    .optional(),
  resources: z.strictObject({ cores: Resources.shape.cores }).optional(),
  /** Replaces the working directory and the shared inputs. */
  bundles: z.array(Bundle).max(MAX_BUNDLES).optional(),
  /** Replaces the table of a job that has one, with as many rows. A shard whose row has changed runs again. */
  table: ShardTable.optional(),
  /** The times of the new files. A retry that replaces files without them gives all files the same time. */
  fileTimes: FileTimesRef.optional(),
  /** For a session whose `bundles` are replaced. */
  superseded: Project.shape.superseded,
  /** Replaces the prefix in a bucket for the results. */
  out: PrefixUrl.optional(),
});
export type RetryChanges = z.infer<typeof RetryChanges>;

export const MAX_REPAIRED_SHARDS = 100_000;

/** A repair is a retry with more files. It repeats these shards and those without a result, and inherits the others. */
export const RepairRequest = RetryChanges.pick({ bundles: true, fileTimes: true }).extend({
  shards: z.array(z.number().int().min(0).max(MAX_SHARDS)).min(1).max(MAX_REPAIRED_SHARDS),
  /** These replace the fields of the job. If `env` makes it a whole capture, it loses its environment. */
  env: Env.optional(),
  run: Run.optional(),
  stdin: ObjectRef.optional(),
  constraints: Constraints.optional(),
});
export type RepairRequest = z.infer<typeof RepairRequest>;

/** An entry of a file set (runtime/files/file-set.ts). */
type Entry = { path: string } & (
  | { type: 'file'; size: number; sha256: string; executable: boolean; mode?: number | undefined }
  | { type: 'folder'; mode?: number | undefined }
  | { type: 'link'; target: string }
);

/** What `GET /api/jobs/ID/files` returns: the files that a job was submitted with. */
export interface JobFiles {
  readonly bundles: readonly (Bundle & { readonly entries: readonly Entry[] })[];
  /** Present if the shards come from files, folders or rows. */
  readonly table?: ShardTable;
  /** Absent if the job runs a module. */
  readonly run?: Run | undefined;
  readonly outputs?: readonly string[] | undefined;
  readonly exclude?: readonly string[] | undefined;
  /** The standard input that all shards share. A retry cannot replace it. */
  readonly stdin?: ObjectRef | undefined;
}
