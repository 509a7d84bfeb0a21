import { type Command, InvalidArgumentError, Option } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { printJob } from '#bin/terminal/job-summary.ts';
import { note, onOneLine, print, printJson, printTable } from '#bin/terminal/print.ts';
import { resourceLines, unlessUnavailable } from '#bin/terminal/resource-lines.ts';
import { interruptionsText, shardActivity } from '#contract/api/interruptions.ts';
import { isGrowing, jobStatus, jobStatusNote, queueLines } from '#contract/api/job-status.ts';
import { textAfterCount } from '#contract/jobs/text-after-count.ts';
import type { WhyPending } from '#contract/jobs/why-pending.ts';
import { GridError } from '#runtime/errors.ts';
import { CHOOSER_BY_ACTION, findJob, findJobs, type JobFilter, newest } from '#sdk/client/find-one.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import { durationText, parseSeconds } from '#sdk/client/run-flags/units.ts';

import { printColumns } from '../../terminal/print.ts';
import type { DeleteOptions } from './delete-command.ts';
import { forEachJob } from './for-each-job.ts';
import { ignoreHangupUnderNohup } from './hangup.ts';
import type { ResultsOptions } from './results-command.ts';
import type { RetryOptions } from './retry-command.ts';
import { clientOf, parseWhole, type GridOptions } from '../settings.ts';

const NEW_JOB_OPTIONS = ['failed', 'update', 'workdir', 'cpus', 'memory', 'time', 'processes', 'scratch', 'maxOutput', 'out', 'table'];

type JobsOptions = GridOptions &
  Omit<JobFilter, 'limit'> & { limit: string; why?: boolean; shard?: string; priority?: string; time?: string };

export function withGrid(command: Command): Command {
  return command
    .option('--url <url>', 'URL of the grid, or comma-separated URLs of its coordinators (or CORPGRID_URL)')
    .option('--key <key>', 'API key (or CORPGRID_KEY)')
    .option('--pin <pin>', 'pin of the grid’s TLS certificate (or CORPGRID_PIN)')
    .option('--json', 'print one JSON document')
    .hook('preAction', ignoreHangupUnderNohup);
}

export const PRUNE = ['--prune', 'delete the files that only earlier jobs wrote to the same s3:// prefix'] as const;

/** A second value would otherwise silently replace the first. */
export function once(value: string, earlier: string | undefined): string {
  if (earlier !== undefined) throw new InvalidArgumentError('This option can be given only once.');
  return value;
}

export function repeated(value: string, earlier: readonly string[] = []): string[] {
  return [...earlier, value];
}

export function withNotify(command: Command, whose = 'its end'): Command {
  return command
    .option('--notify <target>', `report ${whose} to a webhook’s URL or to mailto:ADDRESS; repeatable; or none`, repeated)
    .option('--notify-on <event>', 'what --notify reports: end (default) or failure');
}

function printWhy({ shard, pending, text, reasons, eligible, devices, lacks = [], queue }: WhyPending): void {
  print(shard === null ? `${pending} shard${pending === 1 ? '' : 's'} pending: ${text}` : `shard ${shard}: ${text}`);
  for (const line of [...lacks.map((lack) => lack.text), ...queueLines(queue)]) print(`  ${onOneLine(line)}`);
  if (reasons.length === 0) return;
  const rows = reasons.map((r) => [r.devices, r.reason, textAfterCount(r)]);
  printTable(['DEVICES', 'REASON', 'DETAIL'], [...rows, [eligible, 'eligible', `of ${devices}`]]);
}

async function changeTimeLimit(id: string | undefined, time: string, options: GridOptions): Promise<void> {
  if (id === undefined)
    throw new GridError('BAD_REQUEST', '--time needs a session’s id or name', { path: 'ID', fix: 'corpgrid jobs ID --time 2d' });
  const client = clientOf(options);
  const seconds = parseSeconds(time, '--time', 14);
  const job = await client.setTimeLimit(await findJob(client, id, CHOOSER_BY_ACTION.cancel, note), seconds);
  return options.json ? printJson(job) : print(`${onOneLine(job.name)} (${job.id}) may run for ${durationText(seconds)} from its start`);
}

export function jobCommands(program: Command): void {
  withGrid(
    program
      .command('jobs')
      .argument('[id]', 'id, id prefix or name of a job (your newest with that name)')
      .description('list jobs, show one, or change its priority or time limit'),
  )
    .option('--limit <n>', 'maximum number of jobs to list', '50')
    .addOption(new Option('--mine', 'list only your own jobs').conflicts('by'))
    .option('--by <person>', 'list only the jobs that keys of this name submitted')
    .option('--device <device>', 'list only the jobs of which this device ran a shard; an id or a name')
    .option('--why', 'explain why the job’s shards are waiting, with device counts per reason')
    .option('--shard <n>', 'explain only this shard, or show its CPU and memory while it runs')
    .option('--priority <n>', 'change the job’s priority, from -100 to 100; it applies to the shards that have not started')
    .addOption(
      new Option('--time <duration>', 'change a session’s time limit, counted from its start').conflicts(['priority', 'why', 'shard']),
    )
    .action(async (id: string | undefined, options: JobsOptions) => {
      const client = clientOf(options);
      if (id !== undefined && (options.by ?? options.mine) !== undefined)
        throw new GridError('BAD_REQUEST', '--mine and --by filter the list of jobs', { path: 'ID', fix: 'omit the job, or the option' });
      if (options.priority !== undefined) {
        if (id === undefined)
          throw new GridError('BAD_REQUEST', '--priority needs a job’s id or name', { path: 'ID', fix: 'corpgrid jobs ID --priority N' });
        const priority = (await import('#sdk/client/run-flags/units.ts')).parsePriority(options.priority);
        const job = await client.setPriority(await findJob(client, id, CHOOSER_BY_ACTION.cancel, note), priority);
        return options.json ? printJson(job) : print(`${onOneLine(job.name)} (${job.id}) has priority ${priority}`);
      }
      if (options.time !== undefined) return changeTimeLimit(id, options.time, options);
      if (options.why === true || options.shard !== undefined) {
        if (id === undefined)
          throw new GridError('BAD_REQUEST', '--why and --shard need a job’s id or name', { path: 'ID', fix: 'corpgrid jobs ID --why' });
        const index = options.shard === undefined ? undefined : parseWhole(options.shard, '--shard', 0, 1_000_000);
        const found = await findJob(client, id, newest, note);
        const [why, { warning, interruptions }] = await Promise.all([client.why(found, index), client.job(found)]);
        const resources = index === undefined ? undefined : await client.shardResources(found, index).catch(unlessUnavailable);
        if (options.json) return printJson({ ...why, resources, interruptions });
        if (warning !== undefined) print(`warning: ${warning}`);
        if (interruptions !== undefined) print(`the job so far: ${interruptionsText(interruptions)}`);
        printWhy(resources?.length ? { ...why, reasons: [] } : why);
        for (const attempt of resources ?? [])
          for (const line of resourceLines(`on ${onOneLine(attempt.deviceName)}`, attempt)) print(line);
        return;
      }
      if (id !== undefined)
        return (await import('./show-job.ts')).showJob(client, await findJob(client, id, newest, note), options.json === true);
      const { device, by, mine } = options;
      const jobs = await findJobs(client, { limit: parseWhole(options.limit, '--limit', 1, 1_000), device, by, mine });
      if (options.json) return printJson(jobs);
      if (jobs.length === 0 && (by ?? mine) !== undefined) return print(`no job of ${by ?? 'yours'} was found`);
      if (jobs.length === 0 && device !== undefined) return print(`no job has run on ${device}`);
      if (jobs.length === 0) return print(`no jobs yet; try: ${CLI} run --no-workdir -- echo hello`);
      printColumns(jobs, {
        ID: (j) => j.id,
        NAME: (j) => j.name,
        STATE: (j) => jobStatus(j),
        DONE: (j) => j.counts.sealed + j.counts.provisional,
        SHARDS: (j) => (isGrowing(j) ? `${j.shards}+` : j.shards),
        QUORUM: (j) => j.quorum,
        'SUBMITTED BY': (j) => (j.schedule === undefined ? j.submittedBy : `${j.submittedBy} (schedule ${j.schedule.name})`),
        DURATION: (j) => durationText(Math.max(0, (j.finishedAt ?? Date.now()) - j.submittedAt) / 1_000),
        RUNNING: (j) => (isOver(j) ? null : shardActivity(j).running),
        PRIORITY: (j) => j.priority,
        TENANT: (j) => j.tenant,
        WHY: (j) => (isOver(j) ? interruptionsText(j.interruptions) : jobStatusNote(j)),
      });
    });

  withGrid(
    program
      .command('results')
      .argument('<id>', 'id or name of a job. A name selects your newest job; with --out and without --wait, the newest completed one')
      .description('download the outputs and receipts of a job, or print them as `run` does'),
  )
    .option('--wait', 'follow the job until it has ended, and deliver as `run` does; Ctrl-C leaves it running')
    .option(
      '--out <dir>',
      'folder or s3://BUCKET/PREFIX to write to (default for output files: ./results); files with the same paths are replaced',
    )
    .option(...PRUNE)
    .option('--table <file.csv>', 'write each shard’s parameters, exit code, time and result fields as one table; - for stdout')
    .option(
      '--partial',
      'for a failed or cancelled job, download the outputs of the shards that are done; with only --table, also for a running job',
    )
    .addOption(new Option('--apply', 'write the changed files into the project; local edits are kept').conflicts(['out', 'prune']))
    .option('--hidden', 'with --apply: also change hidden files, without asking')
    .action(async (id: string, options: ResultsOptions) => (await import('./results-command.ts')).fetchJobResults(id, options));

  withGrid(program.command('retry').argument('<id...>').description('run jobs that failed or were cancelled again, as new jobs'))
    .addOption(
      new Option('--shard <n>', 'instead, restart this running shard within its job; that uses none of its retries').conflicts(
        NEW_JOB_OPTIONS,
      ),
    )
    .option('--failed', 'run only the shards that have no result; the new job inherits the others')
    .option('--update', 'use the present files of the working directory, the shared inputs and the shards')
    .option('--workdir <dir>', 'with --update: the job’s working directory, if it is not this folder')
    .option('--cpus <n>', 'cores to reserve for each shard')
    .option('--memory <size>', 'another memory limit, such as 4G')
    .option('--time <duration>', 'another time limit, such as 2h')
    .option('--processes <n>', 'another limit of processes and threads')
    .option('--scratch <size>', 'another limit of what a shard writes')
    .option('--max-output <size>', 'another limit of a shard’s outputs')
    .option('--out <dir>', 'write the results to this folder or s3://BUCKET/PREFIX (default: as the first run did)')
    .option('--table <file.csv>', 'write the table of all shards; - for stdout (default: as the first run did)')
    .option('--no-wait', 'return as soon as the job is submitted')
    .action(async (ids: string[], options: RetryOptions) => (await import('./retry-command.ts')).retryCommand(ids, options));

  for (const action of ['cancel', 'pause', 'resume'] as const) {
    const command = program.command(action).argument('<id...>').description(`${action} jobs`);
    if (action === 'pause') command.option('--now', 'also suspend the running shards, which frees their cores');
    withGrid(command).action(async (ids: string[], options: GridOptions & { now?: true }) => {
      const client = clientOf(options);
      await forEachJob(ids, options.json, async (id) => {
        const found = await findJob(client, id, CHOOSER_BY_ACTION[options.now ? 'cancel' : action], note);
        const suspended = options.now && (await client.suspendJob(found));
        let job = suspended ?? (await client.control(found, action));
        if (action === 'cancel' && job.session !== undefined && job.finishedAt === null) {
          note(`ending the session and saving its files; get them with: ${CLI} results ${found} --wait`);
          job = await (await import('#sdk/client/follow-job.ts')).followJob(client, found);
        }
        if (!options.json) printJob(job);
        if (!options.json && suspended) print(`  ${suspended.suspension.text}`);
        return job;
      });
    });
  }

  withGrid(
    program
      .command('delete')
      .argument('[id...]')
      .description('delete finished jobs with their outputs and receipts, also from devices; their transparency log entries remain')
      .option('--older-than <duration>', 'instead of ids: your jobs that ended longer ago than this, such as 90d')
      .option('--tenant <name>', 'with --older-than, for an admin: everybody’s jobs in this tenant')
      .addOption(new Option('--all-tenants', 'with --older-than, for an admin: everybody’s jobs').conflicts('tenant'))
      .option('--dry-run', 'with --older-than: show how many jobs and bytes that is, and delete nothing')
      .option('--yes', 'with --older-than: do not ask'),
  ).action(async (ids: string[], options: DeleteOptions) => (await import('./delete-command.ts')).deleteJobs(ids, options));
}
