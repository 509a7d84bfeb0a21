import { setTimeout as sleep } from 'node:timers/promises';

import { isOver } from '#contract/api/job-status.ts';
import type { LogStream } from '#contract/agent/attempt-report.ts';
import type { LogEntry } from '#contract/api/shard-reports.ts';

import { retrying } from './follow.ts';
import type { GridClient } from './grid-client.ts';
import { jobUpdates } from './job-updates.ts';

/** The feed does not announce log entries, so they are read this often. */
const POLL_MS = 200;
/** Attempts that the end of a job stops send their last report after that end. */
const LAST_REPORTS_MS = 1_000;

export interface LogSelection {
  /** Undefined: all shards, and both streams. */
  readonly shard?: number | undefined;
  readonly stream?: LogStream | undefined;
}

function pager(client: Pick<GridClient, 'logs'>, job: string, { shard, stream }: LogSelection, order: 'shard' | 'arrival') {
  let after: string | undefined;
  /** Passes on all entries that have not been passed on before. */
  return async (onEntry: (entry: LogEntry) => void | Promise<void>): Promise<void> => {
    for (;;) {
      const { entries, next } = await client.logs(job, { order, shard, stream, after });
      if (entries.length === 0) return;
      after = next;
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
  const { signal } = selection;
  for await (const { job: summary } of jobUpdates(client, job, { waitMs: () => POLL_MS, signal })) {
    await retrying(() => readOn(onEntry), signal);
    if (!isOver(summary) || summary.state === 'done' || summary.counts.leased + summary.counts.voting === 0) continue;
    await sleep(LAST_REPORTS_MS);
    await readOn(onEntry);
  }
}
