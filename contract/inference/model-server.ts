import { z } from 'zod';

import { Label, Sha256 } from '../primitives.ts';
import type { ModelKind } from './model-kind.ts';
import type { DeviceLimits } from './model-settings.ts';

/** A model server is a command that the grid starts on demand. Each of its replicas is a job (docs/models/servers.md). */

/** The time limit of a replica that has none. */
export const NO_TIME_LIMIT = 3_650 * 86_400;

/** Why an agent releases a replica whose model it has unloaded. */
export const SERVER_UNLOADED = 'its machine unloaded the model';

/** Why a server does not start, although the jobs in its way may be waiting for it. */
export const HELD_BY_CALLERS = {
  cause: 'jobs that call the grid’s models hold the GPU or memory that the server needs',
  fix: 'run them without `--gpus`, with less `--memory`, or with a lower `--max-parallel`',
};

/** What an agent needs to connect to the server in a sandbox. `sha256` identifies the server's definition. */
export const ServerOrder = z.strictObject({
  model: Label,
  sha256: Sha256,
  /** Where the command serves OpenAI's API. */
  port: z.int().min(1).max(65_535),
  /** How long the command may take until it answers. */
  startSeconds: z.int().min(1).max(86_400).default(900),
  /** The id of the server's model that answers. */
  serverModel: z.string().min(1).max(200).optional(),
});
export type ServerOrder = z.infer<typeof ServerOrder>;

/** Why a replica was started, and where it may run. */
export interface ReplicaPurpose {
  /** Decides which models make room for it. It is `job` for an admin's load, and `batch` also for an additional replica. */
  readonly claimant: 'request' | 'batch' | 'job';
  /** Whose requests its machine must be allowed to get. */
  readonly scope?: { readonly tenant: string; readonly pools?: readonly string[] | undefined; readonly limits?: DeviceLimits | undefined };
  /** The limits of the model. */
  readonly limits: DeviceLimits;
  readonly device?: string;
  /** The machines on which the server has failed to start. */
  readonly avoided?: readonly string[] | undefined;
}

/** What a server has last reported about its model. Version 0.4.0 stored only the first two fields. */
export interface ServerTraits {
  readonly contextSize: number;
  readonly images: boolean;
  /** The server gets images, but has not shown that its model reads them. */
  readonly areImagesAssumed?: boolean | undefined;
  readonly isContextAssumed?: true | undefined;
  readonly kind?: ModelKind | undefined;
  /** The server reported them before its limits or placement were changed, and has not run since. */
  readonly isInherited?: true | undefined;
}

export interface ServerJob {
  readonly id: string;
  readonly state: 'waiting' | 'starting' | 'ready';
  /** What a job that is not ready waits for. */
  readonly reason?: string;
}

export interface ServerFailure {
  /** Null if the job could not be submitted. */
  readonly job: string | null;
  readonly reason: string;
  /** The machine, if the job has had one. */
  readonly device?: string | undefined;
  /** The last lines of the server's output, after the earlier ones that name an error. */
  readonly log: string;
  /** No request starts the server before this time, in ms since 1970. */
  readonly retryAt: number;
}

/** Only admins get more than `state` and `isNew`. */
export interface ServerReport {
  readonly state: ServerJob['state'] | 'stopped' | 'failed';
  /** The server has never been ready, so the model's `contextSize` is only a default. */
  readonly isNew?: true | undefined;
  readonly command?: string;
  readonly port?: number;
  readonly jobs?: readonly ServerJob[];
  /** The last failure, until a replica becomes ready. */
  readonly failure?: ServerFailure | undefined;
}

/** Joins the reports of several coordinators, of which only that of a job's device knows that it is ready. */
export function mergeServerReports(reports: readonly ServerReport[]): ServerReport | undefined {
  const all = reports.flatMap(({ jobs = [] }) => jobs).sort((a, b) => Number(a.state === 'ready') - Number(b.state === 'ready'));
  const jobs = [...new Map(all.map((job) => [job.id, job])).values()];
  const failure = reports.find((report) => report.failure)?.failure;
  const isNew = reports.every((report) => report.isNew) || undefined;
  return reports[0] && { ...reports[0], state: serverStateOf(reports, failure), isNew, jobs, failure };
}

export function serverStateOf(jobs: readonly Pick<ServerReport, 'state'>[], failure: ServerFailure | undefined): ServerReport['state'] {
  const best = (['ready', 'starting', 'waiting'] as const).find((state) => jobs.some((job) => job.state === state));
  return best ?? (failure === undefined ? 'stopped' : 'failed');
}
