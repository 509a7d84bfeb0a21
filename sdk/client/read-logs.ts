import type { LogStream } from '#contract/agent/attempt-report.ts';
import type { LogEntry, LogPage } from '#contract/api/shard-reports.ts';

import { followJob } from './follow-job.ts';
import type { GridClient } from './grid-client.ts';
import type { LogReader } from './job-updates.ts';

export interface LogSelection {
  /** Undefined: all shards, and both streams. */
  readonly shard?: number | undefined;
  readonly stream?: LogStream | undefined;
}

type OnEntry = (entry: LogEntry) => void | Promise<void>;

export function logReader(
  client: GridClient,
  job: string,
  { shard, stream }: LogSelection,
  onEntry: OnEntry,
  order = 'arrival',
): LogReader {
  let after: string | undefined;
  return {
    // A job update cannot filter logs by shard, so those of a single shard are requested separately.
    query: () => (shard === undefined ? { logs: stream ?? 'all', logsAfter: after } : {}),
    async readOn(first, send = (request) => request()) {
      const next = (): Promise<LogPage> => send(() => client.logs(job, { order, shard, stream, after }));
      for (let page = first ?? (await next()); page.entries.length > 0; page = await next()) {
        after = page.next;
        for (const entry of page.entries) await onEntry(entry);
      }
    },
  };
}

/** Reads what a job's attempts have written so far: by shard, then by attempt, then by stream. */
export function readLogs(client: GridClient, job: string, selection: LogSelection, onEntry: OnEntry): Promise<void> {
  return logReader(client, job, selection, onEntry, 'shard').readOn();
}

/** Reads a job's logs in the order of their arrival until the job is over. Errors are those of `follow`. */
export function followLogs(
  client: GridClient,
  job: string,
  selection: LogSelection & { readonly signal?: AbortSignal | undefined },
  onEntry: OnEntry,
): ReturnType<typeof followJob> {
  return followJob(client, job, { logs: logReader(client, job, selection, onEntry) }, selection.signal);
}
