import { type Command, Option } from 'commander';

import { note, onOneLine, print, printJson, printTable } from '#bin/terminal/print.ts';
import { targetsText } from '#contract/api/notices.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { dueText, MAX_KEPT_RUNS, type ScheduleDetail, type ScheduleOptions, type ScheduleSummary } from '#contract/schedules/schedules.ts';

import { clientOf, parseWhole } from '../settings.ts';
import { PRUNE, withGrid, withNotify } from './job-commands.ts';
import type { SubmitOptions } from './submit-file.ts';

const MISSED = ['once', 'skip', 'all'];
const OVERLAP = ['skip', 'wait', 'allow'];

type Options = SubmitOptions & Omit<ScheduleOptions, 'keep'> & { readonly tz?: string; readonly keep?: string };

const keepOf = ({ keep }: Options): number | undefined => (keep === undefined ? undefined : parseWhole(keep, '--keep', 1, MAX_KEPT_RUNS));

export function scheduleCommands(program: Command): void {
  const schedules = program.command('schedules').description('run job files at the times of a cron expression');
  const command = (usage: string, description: string): Command =>
    withGrid(schedules.command(usage, { isDefault: usage === 'list' }).description(description)).option('--tenant <name>', 'for admins');

  command('list', 'list schedules with their next and last runs').action(async (options: Options) =>
    (options.json ? printJson : printSchedules)(await clientOf(options).schedules(options.tenant)),
  );

  withNotify(command('create <name> <file>', 'upload a job file and its files, and run it at each due time with your key'))
    .requiredOption('--cron <expression>', "minute, hour, day, month and weekday, such as '0 2 * * MON-FRI'")
    .option('--tz <zone>', 'time zone, such as Europe/Berlin (default: that of this machine)')
    .addOption(new Option('--missed <runs>', 'what runs after missed times (default: all with {date}, otherwise once)').choices(MISSED))
    .addOption(new Option('--overlap <rule>', 'while the last run is going (default: skip, or wait with --missed all)').choices(OVERLAP))
    .option('--keep <runs>', 'delete all but this many finished runs and the last successful one; buckets keep their results')
    .option('--cache', 'reuse the results of shards whose command and inputs have not changed')
    .option(...PRUNE)
    .option('--replace', 'replace the schedule of this name')
    .action(async (name: string, file: string, options: Options) => {
      const { cron, tz: timeZone, missed, overlap, replace, tenant } = options;
      const client = clientOf(options);
      const keep = keepOf(options);
      const jobs = await (await import('./submit-file.ts')).packFile(file, options);
      await (await import('./submit-packed.ts')).showUpload(client, jobs);
      const saved = await client.saveSchedule(name, jobs, { cron, timeZone, missed, overlap, keep, replace, tenant });
      (await import('#sdk/client/missed/job-misses.ts')).rememberSchedule(name, jobs);
      if (jobs.some(({ parts }) => parts.length > 0)) note('note: every run uses these uploaded files; --replace updates them');
      for (const text of saved.warnings) note(`warning: ${onOneLine(text)}`);
      if (saved.key.expiresAt !== null) note(`warning: it stops when your key expires, at ${dueText(saved.key.expiresAt, saved.timeZone)}`);
      return options.json ? printJson(saved) : printSchedules([saved]);
    });

  command('set <name>', 'change the times or rules of a schedule; its jobs, files and key stay')
    .option('--cron <expression>', 'minute, hour, day, month and weekday')
    .option('--tz <zone>', 'time zone, such as Europe/Berlin')
    .addOption(new Option('--missed <runs>', 'what runs after missed times').choices(MISSED))
    .addOption(new Option('--overlap <rule>', 'while the last run is going').choices(OVERLAP))
    .option('--keep <runs>', 'how many finished runs to keep, or all')
    .action(async (name: string, options: Options) => {
      const { cron, tz: timeZone, missed, overlap, tenant } = options;
      const keep = options.keep === 'all' ? null : keepOf(options);
      const saved = await clientOf(options).changeSchedule(name, { cron, timeZone, missed, overlap, keep }, tenant);
      for (const text of saved.warnings) note(`warning: ${onOneLine(text)}`);
      return options.json ? printJson(saved) : printSchedules([saved]);
    });

  command('show <name>', 'show a schedule with its steps and latest runs').action(async (name: string, options: Options) =>
    (options.json ? printJson : printSchedule)(await clientOf(options).schedule(name, options.tenant)),
  );

  command('run <name>', 'start a run now and follow it; the due times stay')
    .option('--no-wait', 'return as soon as the jobs are submitted')
    .action(async (name: string, options: Options) => {
      const client = clientOf(options);
      const { lastRun } = await client.controlSchedule(name, 'run', options.tenant);
      const jobs = await Promise.all(lastRun?.jobs.map((id) => client.job(id)) ?? []);
      await (await import('./submit-file.ts')).followJobs(client, jobs, options);
    });

  for (const action of ['pause', 'resume'] as const) {
    const description = action === 'pause' ? 'start no runs at the due times' : 'continue a paused schedule at its next due time';
    command(`${action} <name>`, description).action(async (name: string, options: Options) => {
      const changed = await clientOf(options).controlSchedule(name, action, options.tenant);
      return options.json ? printJson(changed) : printSchedules([changed]);
    });
  }

  command('delete <name>', 'delete a schedule; its jobs stay').action(async (name: string, options: Options) => {
    const deleted = await clientOf(options).deleteSchedule(name, options.tenant);
    return options.json ? printJson(deleted) : print(`deleted the schedule ${name} of the tenant ${deleted.tenant}`);
  });
}

function printSchedule(schedule: ScheduleDetail): void {
  const { missed, overlap, keep = 'all', key, notify, steps, runs, warnings, timeZone } = schedule;
  printSchedules([schedule]);
  const notifies = steps.length === 0 ? '' : `; notifies: ${targetsText(notify) || 'nobody'}`;
  print(onOneLine(`missed: ${missed}; overlap: ${overlap}; keep: ${keep}; key: ${key.name}${notifies}`));
  for (const text of warnings) print(`warning: ${onOneLine(text)}`);
  print('');
  if (steps.length === 0) print(onOneLine(`its steps are private to ${key.name}`));
  else
    printTable(
      ['STEP', 'READS', 'WRITES', 'COMMAND'],
      steps.map(({ name, reads, out, commandLine }) => [name, reads.join(' ') || null, out, commandLine]),
    );
  print('');
  if (runs.length === 0) return print('no runs');
  printTable(
    ['DUE', 'STATUS', 'JOBS', 'WARNINGS'],
    runs.map((run) => [dueText(run.dueAt, timeZone), run.status, run.jobs.map(shortId).join(' '), run.warnings.join('; ') || null]),
  );
}

function printSchedules(list: readonly ScheduleSummary[]): void {
  const rows = list.map(({ name, tenant, cron, timeZone, state, nextAt, lastRun, reason, key }) => {
    const last = lastRun?.status && `${lastRun.jobs[0]?.slice(0, 8)} ${lastRun.status}`;
    return [name, tenant, cron, timeZone, state === 'active' ? dueText(nextAt, timeZone) : state, last, key.name, reason];
  });
  printTable(['NAME', 'TENANT', 'CRON', 'ZONE', 'NEXT', 'LAST RUN', 'OWNER', 'PROBLEM'], rows);
}
