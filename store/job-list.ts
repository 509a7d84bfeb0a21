import type { JobSummary } from '#contract/api/live.ts';
import { captureIn } from '#contract/environments/capture.ts';
import { environmentName } from '#contract/environments/environment-request.ts';
import { DEFAULT_IDLE_SECONDS } from '#contract/exec/session.ts';
import { type JobSpec, needsOf, shardCount } from '#contract/jobs/job-spec.ts';
import { maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';
import { takesShards } from '#contract/jobs/open-job.ts';

import type { JobTally } from './job-tally.ts';
import { programOf } from './program.ts';
import type { JobRow } from './rows.ts';
import { storableText } from './rules/storable-text.ts';

/** The part of a spec that job lists show; the spec itself can have megabytes. */
export type JobOutline = Pick<
  JobSummary,
  | 'name'
  | 'commandLine'
  | 'isBuild'
  | 'environment'
  | 'shards'
  | 'quorum'
  | 'maxError'
  | 'verified'
  | 'module'
  | 'view'
  | 'hasMerge'
  | 'hasOutputs'
  | 'hasChanges'
  | 'session'
  | 'inherited'
  | 'isCaptured'
  | 'repairOf'
  | 'reused'
  | 'from'
  | 'buckets'
  | 'imported'
  | 'needs'
  | 'when'
  | 'schedule'
  | 'shardsUnknown'
  | 'open'
  | 'isOfDeployment'
>;

/** A job as lists show it. */
export interface ListedJob extends Omit<JobRow, 'partition' | 'spec'> {
  readonly outline: JobOutline;
  readonly tally: JobTally;
}

export interface JobListQuery {
  /** Null: all tenants, and the replicas of model servers. */
  readonly tenant: string | null;
  readonly limit: number;
  /** True: only the private jobs (contract/jobs/private-job.ts). Otherwise all others. */
  readonly arePrivate?: boolean;
  /** Only the replicas of model servers. */
  readonly areServers?: true;
  /** Only jobs that come after this one in the list. */
  readonly before?: Pick<JobRow, 'submittedAt' | 'id'> | undefined;
  /** Only jobs that are in the history of this device (`deviceWork`), or have an attempt there that may still vote. */
  readonly device?: string | undefined;
  /** Only jobs whose id starts with these eight digits, including those of deployments. */
  readonly prefix?: string | undefined;
  /** Only these jobs. */
  readonly ids?: readonly string[];
  /** Only jobs of a schedule with this name. */
  readonly schedule?: string;
  /** Only sessions from this folder. */
  readonly project?: string;
  /** Only jobs with exactly this name. */
  readonly name?: string | undefined;
  /** Only jobs of the person with this name. */
  readonly by?: string | undefined;
  /** Only jobs that have not ended. */
  readonly areOpen?: true;
}

export interface JobListMethods {
  /** Newest first, without the jobs of deployments. `at`: the wall clock, ms. */
  listJobs(query: JobListQuery, at: number): Promise<readonly ListedJob[]>;
  /** The names of the given jobs that exist, by id. A null tenant means all. */
  jobNames(ids: readonly string[], tenant: string | null): Promise<ReadonlyMap<string, string>>;
}

/**
 * The tally (shard and vote counts) of a job is cached this long after its end. By then, commits that were in progress have succeeded or
 * failed.
 */
export const SETTLED_MS = 5 * 60_000;

const COMMAND_LENGTH = 200;

export function commandLineOf(spec: JobSpec): string {
  const words = typeof spec.run === 'string' ? [spec.run] : (spec.run ?? spec.args);
  return storableText(words.slice(0, COMMAND_LENGTH).join(' ').slice(0, COMMAND_LENGTH));
}

export function outlineOf(spec: JobSpec): JobOutline {
  const maxError = maxErrorOf(spec);
  const quorum = quorumOf(spec);
  const needs = needsOf(spec).filter((id) => spec.from?.includes(id) !== true);
  return {
    name: spec.name,
    commandLine: commandLineOf(spec),
    ...(spec.build && { isBuild: true }),
    shards: shardCount(spec),
    quorum,
    ...(maxError === null ? {} : { maxError }),
    verified: maxError !== null || quorum > 1,
    module: programOf(spec).sha256,
    view: spec.view ?? null,
    hasMerge: spec.merge !== undefined,
    ...(spec.environment && { environment: environmentOutline(environmentName(spec.environment), spec) }),
    ...(spec.outputs !== undefined && { hasOutputs: true }),
    ...(spec.changes && { hasChanges: true }),
    ...(spec.publish && {
      session: {
        ports: spec.publish,
        idleSeconds: spec.idleStopSeconds ?? DEFAULT_IDLE_SECONDS,
        ...(spec.project && { project: spec.project.id }),
        ...(spec.workspace?.from !== undefined && { from: spec.workspace.from }),
        ...(spec.continue && { isPrivate: true }),
      },
    }),
    ...(spec.retryOf !== undefined && {
      inherited: { job: spec.retryOf, shards: spec.inheritedShards ?? 0, ...(spec.earlierRuns && { beforeChange: true }) },
    }),
    ...(captureIn(spec.env) && { isCaptured: true }),
    ...(spec.repairOf !== undefined && { repairOf: spec.repairOf }),
    ...(spec.reusedShards !== undefined && { reused: spec.reusedShards }),
    ...(spec.from && { from: spec.from }),
    ...(spec.buckets && { buckets: spec.buckets }),
    ...(spec.received?.imported && { imported: spec.received.imported }),
    ...(needs.length > 0 && { needs }),
    ...(spec.when && { when: spec.when }),
    ...(spec.schedule && { schedule: spec.schedule }),
    ...('each' in spec.shards && { shardsUnknown: true }),
    ...(spec.open && { open: { closed: !takesShards(spec) } }),
    ...(spec.deployment !== undefined && { isOfDeployment: true }),
  };
}

function environmentOutline(
  name: string,
  { environmentBuild: found, builtEnvironment: built }: JobSpec,
): NonNullable<JobOutline['environment']> {
  return { name, ...(found && { id: found.environment, build: found.job }), ...(built && { hash: built.id }) };
}
