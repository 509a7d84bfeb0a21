import { isDeepStrictEqual } from 'node:util';

import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { fillPlaceholders, resolverOf } from '#contract/jobs/placeholders.ts';
import { placeholderNames, templatesOf } from '#contract/jobs/shard-command.ts';
import { dueText } from '#contract/schedules/schedules.ts';
import type { ScheduleRow } from '#store/schedules/schedules.ts';

/** The job that one step of a schedule submits for a due time. */

type Schedule = Pick<ScheduleRow, 'name' | 'tenant' | 'timeZone' | 'isLiteral'>;

export function specOfRun(
  step: JobSpec,
  { name, tenant, timeZone, isLiteral }: Schedule,
  dueAt: number,
  idOf: (step: string) => string,
): JobSpec {
  const spec = isLiteral ? step : withDate(step, dueText(dueAt, timeZone).slice(0, 10));
  const zone = !isLiteral && lacksZone(spec) && !mayUseWindows(spec) && { TZ: zoneVariable(timeZone) };
  const due = seesDueTime(spec) && { CORPGRID_DUE_AT: `${new Date(dueAt).toISOString().slice(0, 19)}Z` };
  const env = spec.run === undefined ? spec.env : { ...spec.env, ...zone, ...due };
  return { ...withStepIds(spec, idOf), tenant, schedule: { name, dueAt }, env };
}

/** Replaces the ids by which the job refers to other steps. */
export function withStepIds(spec: JobSpec, idOf: (step: string) => string): JobSpec {
  const shards = 'outputsOf' in spec.shards ? { ...spec.shards, outputsOf: idOf(spec.shards.outputsOf) } : spec.shards;
  return { ...spec, needs: spec.needs?.map(idOf), from: spec.from?.map(idOf), shards };
}

/** What the runs of this step do not get. */
export function stepWarnings(spec: JobSpec, timeZone: string): string[] {
  const needsZone = lacksZone(spec) && timeZone !== 'UTC';
  return [
    !seesDueTime(spec) &&
      'uses `cache`, so it gets no CORPGRID_DUE_AT, and a shard with unchanged inputs does not run again. If its result depends on the day, put {date} in the command',
    needsZone && mayUseWindows(spec) && 'may run on Windows, so it does not get the time zone in TZ. Use {date} for the due date',
    needsZone &&
      spec.environment?.image !== undefined &&
      `gets the time zone ${timeZone} only if its image has tzdata. {date} works without it`,
  ].flatMap((text) => (text === false ? [] : `the job ${spec.name} ${text}`));
}

/** Whether the placeholder `{date}` makes the job differ from day to day. */
export function usesDate(spec: JobSpec): boolean {
  return !isDeepStrictEqual(withDate(spec, '2000-01-01'), withDate(spec, '2000-01-02'));
}

/** Whether the job gets its due time as a variable. A variable that differs in each run would prevent all reuse. */
function seesDueTime(spec: JobSpec): boolean {
  return spec.cache !== true || templatesOf(spec).some((text) => text.includes('CORPGRID_DUE_AT'));
}

function lacksZone({ run, env, secrets = [] }: JobSpec): boolean {
  return run !== undefined && env?.['TZ'] === undefined && !secrets.includes('TZ');
}

/** The C library of Windows misreads an IANA name in TZ. */
function mayUseWindows({ constraints }: JobSpec): boolean {
  return constraints?.os?.includes('win32') === true;
}

/** Intl also accepts offsets, aliases and any letter case, which the C library would take for UTC. */
function zoneVariable(given: string): string {
  const { timeZone } = new Intl.DateTimeFormat('en', { timeZone: given }).resolvedOptions();
  if (/^[+-]/.test(timeZone)) return `<${timeZone.replace(':', '')}>${timeZone.startsWith('+') ? '-' : '+'}${timeZone.slice(1)}`;
  // Intl turns Asia/Kolkata into its former name, which some systems lack.
  return /^[A-Z][a-z]{3,}(\/[A-Z][a-z]+(_[A-Z][a-z]+)*)+$/.test(given) && given.toLowerCase() !== timeZone.toLowerCase() ? given : timeZone;
}

/** Fills in the placeholder `{date}`. A date has only digits and hyphens, so it needs no quoting in a script or a pattern. */
function withDate(spec: JobSpec, date: string): JobSpec {
  const { run, env, merge, buckets, shards } = spec;
  const dateOf = (written: string): string | undefined => (written.toLowerCase() === 'date' ? date : undefined);
  const parameter = resolverOf(placeholderNames(spec));
  const ofJob = (text: string): string => fillPlaceholders(text, dateOf);
  const ofShard = (text: string): string => fillPlaceholders(text, (written) => (parameter(written) ? undefined : dateOf(written)));
  return {
    ...spec,
    name: ofJob(spec.name),
    run: typeof run === 'string' ? ofShard(run) : run?.map(ofShard),
    args: spec.args.map(ofShard),
    env: env && Object.fromEntries(Object.entries(env).map(([name, value]) => [name, ofShard(value)])),
    outputs: spec.outputs?.map(ofShard),
    merge: merge && { ...merge, args: merge.args.map(ofJob) },
    shards: 'each' in shards ? { ...shards, each: shards.each.map(ofJob) } : shards,
    buckets: buckets && {
      ...buckets,
      inputs: buckets.inputs?.map(ofJob),
      each: buckets.each?.map(ofJob),
      out: buckets.out && ofJob(buckets.out),
    },
  };
}
