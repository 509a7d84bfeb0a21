import { setTimeout as sleep } from 'node:timers/promises';

import { isOver } from '#contract/api/job-status.ts';
import { attachmentLine, type JobUpdate, outputLine, type UpdateQuery } from '#contract/api/job-update.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { type LogPage, MAX_SHARD_REPORTS } from '#contract/api/shard-reports.ts';
import { GridError } from '#runtime/errors.ts';

import { retrying } from './follow.ts';
import type { GridApi } from './grid-api.ts';

/** How long one request waits for a change. It bounds the delay if the coordinator misses a notification from another. */
const WAIT_MS = 5_000;
/** A new log entry does not end the wait for an update, so logs are polled at this interval. */
const LOG_POLL_MS = 200;
/** Attempts that are stopped because their job has ended send their last log entries within this time. */
const LAST_REPORTS_MS = 1_000;

/** Passes each entry of a job's logs on once. */
export interface LogReader {
  /** The query parameters with which a job update includes the next page of the logs. */
  query(): UpdateQuery;
  /** Delivers the entries of `first`, the page from an update, and requests the remaining pages through `send`. */
  readOn(first?: LogPage, send?: (request: () => Promise<LogPage>) => Promise<LogPage>): Promise<void>;
}

export interface UpdateOptions {
  /** Also yields the report of every shard, in order and as early as the coordinator has it. */
  readonly reports?: boolean;
  /** Also reads the logs, after each update. Reports then come only when the job has ended, and are therefore final. */
  readonly logs?: LogReader | undefined;
  /** The longest time until the update after this one, if nothing changes. */
  readonly waitMs?: (job: JobSummary) => number | undefined;
  readonly onUnreachable?: (() => void) | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A job was sealed with other outputs than those that were reported while it ran. */
export class ResultsChanged extends GridError {
  readonly job: JobSummary;

  constructor(job: JobSummary) {
    super('CONFLICT', `a result of job ${job.id} was replaced after it had been delivered, for example because its device was revoked`, {
      fix: `discard the delivered output: \`corpgrid results ${job.id}\` downloads the final one`,
    });
    this.job = job;
  }
}

/**
 * Yields a job now and whenever it has changed, until it has ended. The next request is sent when the consumer asks for it.
 *
 * @throws the errors of `follow`; ResultsChanged after the last report
 */
export async function* jobUpdates(client: GridApi, id: string, options: UpdateOptions = {}): AsyncGenerator<JobUpdate> {
  const { logs, signal, onUnreachable } = options;
  // Loaded on demand, because with a static import short commands that follow no job would take twice as long.
  const { createHash } = process.getBuiltinModule('node:crypto');
  const reported = createHash('sha256');
  const attached = createHash('sha256');
  let query: UpdateQuery = { from: options.reports === true ? 0 : undefined };

  for (;;) {
    const update = await retrying(() => client.jobUpdate(id, { ...query, ...logs?.query() }, signal), signal, onUnreachable);
    const { job, version, outputsDigest, attachmentsDigest } = update;
    const reports = logs === undefined || isOver(job) ? update.reports : [];
    yield { ...update, reports };
    if (logs !== undefined) await passLogs(logs, update, options);
    reported.update(reports.map(({ shard, output }) => outputLine(shard, output)).join(''));
    for (const { shard, output, attachment } of reports)
      if (output !== null && attachment) attached.update(attachmentLine(shard, attachment));
    if (attachmentsDigest !== undefined && attachmentsDigest !== attached.digest('hex')) throw new ResultsChanged(job);
    if (outputsDigest !== undefined && outputsDigest !== reported.digest('hex')) throw new ResultsChanged(job);
    const from = query.from === undefined ? undefined : query.from + reports.length;
    if (isOver(job) && (reports.length === 0 || from === job.shards)) return;
    const isBehind = isOver(job) || reports.length === MAX_SHARD_REPORTS;
    query = isBehind ? { from } : { from, seen: version, waitMs: logs ? LOG_POLL_MS : (options.waitMs?.(job) ?? WAIT_MS) };
  }
}

async function passLogs(reader: LogReader, { job, logs }: JobUpdate, { signal, onUnreachable }: UpdateOptions): Promise<void> {
  const readOn = (first?: LogPage): Promise<void> => reader.readOn(first, (request) => retrying(request, signal, onUnreachable));
  await readOn(logs);
  if (!isOver(job) || job.state === 'done' || job.counts.leased + job.counts.voting === 0) return;
  await sleep(LAST_REPORTS_MS);
  await readOn();
}
