import type { z } from 'zod';

import type { FileShards, JobFields } from '#contract/jobs/job-file.ts';

type Scalar = string | number | boolean;
type OneOrMore = string | readonly string[];

/** The fields that the schema coerces, and whose input type is therefore `unknown` there. */
interface CoercedFields {
  readonly version?: 1;
  /** Default: `job`. */
  readonly name?: string;
  /** The command and its arguments, with placeholders such as `{file}`. No shell interprets them. */
  readonly run?: readonly Scalar[];
  /** Files and folders that all shards share. */
  readonly inputs?: OneOrMore;
  /** Globs of the files to return from each shard, or `none`. Default: every file that the command creates, changes or deletes. */
  readonly outputs?: OneOrMore;
  /** The ids of jobs whose output files are in the working directory. `each` then matches those instead of local files. */
  readonly from?: OneOrMore;
  readonly env?: Readonly<Record<string, Scalar>>;
  /** Webhook URLs and `mailto:` addresses that are told of its end. */
  readonly notify?: string | readonly (string | { readonly to: string; readonly on?: 'end' | 'failure' })[];
  /** Default: one shard. Several sources give a shard for each combination. */
  readonly shards?:
    | { readonly count: number }
    | {
        readonly each?: OneOrMore;
        readonly csv?: string;
        readonly jsonl?: string;
        readonly lines?: string;
        readonly grid?: Readonly<Record<string, readonly Scalar[]>>;
        readonly array?: OneOrMore;
      }
    | { readonly files: z.input<typeof FileShards> }
    | { readonly outputsOf: string };
}

/** A job with the fields of a job file (docs/reference/job-spec.md). It needs `run` or `module`. */
export type JobDefinition = CoercedFields & Omit<JobFields, keyof CoercedFields>;
