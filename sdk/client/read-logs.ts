import { setTimeout as sleep } from 'node:timers/promises';

import type { LogStream } from '#contract/agent/attempt-report.ts';
import type { LogEntry, LogPage } from '#contract/api/shard-reports.ts';

import { isOver } from './follow-job.ts';
import { follow } from './follow.ts';
import type { GridClient } from './grid-client.ts';

const POLL_MS = 200;
/** Attempts that the end of a job stops send their last report after that end. */
const LAST_REPORTS_MS = 1_000;

export interface LogSelection {
  /** Undefined: all shards, and both streams. */
  readonly shard?: number | undefined;
  readonly stream?: LogStream | undefined;
}

function pager(client: Pick<GridClient, 'get'>, job: string, { shard, stream }: LogSelection, order: 'shard' | 'arrival') {
  const query = new URLSearchParams({ order, ...(shard !== undefined && { shard: String(shard) }), ...(stream && { stream }) });
  /** Passes on all entries that have not been passed on before. */
  return async (onEntry: (entry: LogEntry) => void | Promise<void>): Promise<void> => {
    for (;;) {
      const { entries, next } = (await client.get(`/api/jobs/${encodeURIComponent(job)}/logs?${query.toString()}`)) as LogPage;
      if (entries.length === 0) return;
      query.set('after', next);
      for (const entry of entries) await onEntry(entry);
    }
  };
}

/** Reads what a job's attempts have written so far: by shard, then by attempt, then by stream. */
export function readLogs(
  client: GridClient,
  job: string,
  selection: LogSelection,
  onEntry: (entry: LogEntry) => void | Promise<void>,
): Promise<void> {
  return pager(client, job, selection, 'shard')(onEntry);
}

/** Reads a job's logs in the order of their arrival until the job is over. Errors are those of `follow`. */
export async function followLogs(
  client: GridClient,
  job: string,
  selection: LogSelection & { readonly signal?: AbortSignal | undefined },
  onEntry: (entry: LogEntry) => void | Promise<void>,
): Promise<void> {
  const readOn = pager(client, job, selection, 'arrival');
  const poll = async (): Promise<Awaited<ReturnType<GridClient['job']>>> => {
    const summary = await client.job(job);
    await readOn(onEntry);
    return summary;
  };
  const { state, counts } = await follow(poll, isOver, {}, { longestPollMs: POLL_MS, signal: selection.signal });
  if (state === 'done' || counts.leased + counts.voting === 0) return;
  await sleep(LAST_REPORTS_MS);
  await readOn(onEntry);
}
