import type { Command } from 'commander';

import { say, sayJson } from '#bin/terminal/print.ts';
import type { HistoryEntry } from '#contract/api/live.ts';
import { findJob, newest } from '#sdk/client/find-one.ts';
import { whyWaiting } from '#sdk/client/follow-job.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, parseWhole, type GridOptions } from './settings.ts';

const MOST = 10_000;

interface LogsOptions extends GridOptions {
  readonly shard?: string;
  readonly limit: string;
  readonly trouble?: boolean;
}

export function logsCommand(program: Command): void {
  withGrid(program.command('logs').argument('<id>', 'a job').description('what happened to the shards of a job, oldest first'))
    .option('--shard <n>', 'of this shard only')
    .option('--limit <n>', 'the newest so many', '100')
    .option('--trouble', 'only what went wrong, with the reasons')
    .action(async (id: string, options: LogsOptions) => {
      const query = new URLSearchParams({ limit: String(parseWhole(options.limit, '--limit', 1, MOST)) });
      if (options.shard !== undefined) query.set('shard', String(parseWhole(options.shard, '--shard', 0, 1_000_000)));
      if (options.trouble === true) query.set('trouble', 'true');
      const client = clientOf(options);
      const job = await findJob(client, id, newest);
      const newestFirst = (await client.get(`/api/jobs/${job}/log?${query.toString()}`)) as HistoryEntry[];
      const entries = newestFirst.toReversed();
      if (options.json) return sayJson(entries);
      if (options.trouble === true && entries.length === 0) return say('nothing went wrong so far');
      for (const entry of entries) say(lineOf(entry));
      if (options.trouble === true) return;
      const why = await whyWaiting(client, await client.job(job));
      if (why !== null) say(`${entries.length === 0 ? 'nothing has run so far' : 'nothing runs now'}: ${why}`);
      else if (entries.length === 0) say('nothing happened so far');
    });
}

function lineOf({ at, shard, deviceName, event, reason }: HistoryEntry): string {
  const line = `${new Date(at).toISOString()}  shard ${shard}  ${deviceName}  ${event}`;
  return reason === null ? line : `${line}: ${reason}`;
}
