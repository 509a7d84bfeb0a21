import type { Command } from 'commander';

import { LogPrinter } from '#bin/terminal/log-printer.ts';
import { note, print, printJson } from '#bin/terminal/print.ts';
import { warningLines } from '#bin/terminal/warning-lines.ts';
import { attemptText } from '#contract/api/interruptions.ts';
import type { HistoryEntry } from '#contract/api/live.ts';
import { stateWord } from '#contract/api/words/state-words.ts';
import type { LogEntry } from '#contract/api/shard-reports.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { MAX_SHARDS } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { findJob, newest } from '#sdk/client/find-one.ts';
import { whyWaiting } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { followLogs, readLogs } from '#sdk/client/read-logs.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, parseWhole, type GridOptions } from '../settings.ts';

const MAX_EVENTS = 10_000;

interface LogsOptions extends GridOptions {
  readonly shard?: string;
  readonly limit: string;
  readonly trouble?: boolean;
  readonly stdout?: boolean;
  readonly stderr?: boolean;
  readonly follow?: boolean;
}

export function logsCommand(program: Command): void {
  withGrid(program.command('logs').argument('<id>', 'a job').description('show the output or the events of a job’s shards, oldest first'))
    .option('--stdout', 'show what the program wrote to its standard output')
    .option('--stderr', 'show what the program wrote to its standard error')
    .option('-f, --follow', 'stream output until the job ends; both streams unless one is selected')
    .option('--shard <n>', 'show only this shard')
    .option('--limit <n>', 'the number of newest events', '100')
    .option('--trouble', 'show only failure events, with their reasons')
    .action(async (id: string, options: LogsOptions) => {
      const limit = parseWhole(options.limit, '--limit', 1, MAX_EVENTS);
      const shard = options.shard === undefined ? undefined : parseWhole(options.shard, '--shard', 0, MAX_SHARDS);
      const showsOutput = options.stdout === true || options.stderr === true || options.follow === true;
      if (showsOutput && options.trouble === true) {
        throw new GridError('BAD_REQUEST', 'this option filters events, and cannot filter output', {
          path: '--trouble',
          fix: 'leave out --stdout, --stderr and --follow',
        });
      }
      const client = clientOf(options);
      const job = await findJob(client, id, newest, note);
      await (showsOutput ? showOutput(client, job, shard, options) : showEvents(client, job, { shard, limit }, options));
    });
}

async function showOutput(client: GridClient, id: string, shard: number | undefined, options: LogsOptions): Promise<void> {
  const job = await client.job(id);
  if (shard !== undefined && shard >= job.shards) {
    throw new GridError('NOT_FOUND', `job ${id} has no shard ${shard}`, {
      path: '--shard',
      fix: `give a number from 0 to ${job.shards - 1}`,
    });
  }
  const { stdout = false, stderr = false, follow = false, json = false } = options;
  const selection = { shard, stream: stdout === stderr ? undefined : stdout ? ('stdout' as const) : ('stderr' as const) };
  const printer = new LogPrinter({ labelled: shard === undefined && job.shards > 1, inOrder: !follow });
  const entries: LogEntry[] = [];
  let count = 0;
  await (follow ? followLogs : readLogs)(client, id, selection, async (entry) => {
    count += 1;
    if (json) entries.push(entry);
    else await printer.print(entry);
  });
  await printer.end();
  if (json) return printJson(entries.map((entry) => ({ ...entry, text: Buffer.from(entry.base64, 'base64').toString('utf8') })));
  if (count > 0) return;
  if ((job.reused ?? 0) > 0) return note('no output is recorded; the logs of reused shards belong to the jobs that `shards.json` names');
  note(
    `no output is recorded${job.inherited === undefined ? '' : `; the logs of inherited shards belong to job ${shortId(job.inherited.job)}`}`,
  );
}

async function showEvents(
  client: GridClient,
  id: string,
  { shard, limit }: { shard: number | undefined; limit: number },
  options: LogsOptions,
): Promise<void> {
  const entries = (await client.jobHistory(id, { limit, shard, trouble: options.trouble })).toReversed();
  if (options.json) return printJson(entries);
  const job = await client.job(id);
  for (const entry of entries) print(lineOf(entry));
  for (const line of warningLines(job)) print(line);
  if (options.trouble === true) {
    if (entries.length > 0 || job.warning !== undefined) return;
    return print(job.state === 'failed' ? `the job failed: ${job.reasons[0]?.reason}` : 'no failures so far');
  }
  const why = await whyWaiting(client, job);
  if (why !== null) print(`${entries.length === 0 ? 'nothing has run so far' : 'nothing is running'}: ${why}`);
  else if (entries.length === 0) print('no events so far');
}

function lineOf({ at, shard, deviceName, event, reason, ...marks }: HistoryEntry): string {
  const word = attemptText(stateWord(event), event === 'leased' ? { copy: marks.copy } : marks);
  const line = `${new Date(at).toISOString()}  shard ${shard}  ${deviceName}  ${word}`;
  return reason === null ? line : `${line}: ${reason}`;
}
