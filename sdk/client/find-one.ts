import { keyState } from '#contract/api/key-state.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { isSamePerson, ownerOf, type Person, personName } from '#contract/api/person.ts';
import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { JobState } from '#contract/jobs/job-states.ts';
import { SHORT_ID, shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridClient } from './grid-client.ts';

/** Resolves what a user typed, an id prefix or a name, to the id of a job, device or key. */

/** Loaded on demand, because commands that only list things need no zod. */
const idSchemas = () => import('#contract/primitives.ts');

interface Named {
  readonly id: string;
  readonly name: string;
}

/** The number of recent jobs that are searched. An older job of a colleague needs its short or full id. */
const MAX_SEARCHED = 1_000;
const JOB_NAME = /^[^\0]{1,120}$/u;

async function searchedJobs(client: GridClient, given: string): Promise<JobSummary[]> {
  const prefix = given.slice(0, 8);
  const [recent, byId] = await Promise.all([
    client.jobs(MAX_SEARCHED),
    SHORT_ID.test(prefix) ? client.jobs(MAX_SEARCHED, undefined, { prefix }) : [],
  ]);
  const own =
    recent.length === MAX_SEARCHED && JOB_NAME.test(given) ? await client.jobs(MAX_SEARCHED, undefined, { name: given, mine: 'true' }) : [];
  return [...new Map([...recent, ...own, ...byId].map((job) => [job.id, job])).values()];
}

export interface JobFilter {
  /** 100 by default, and at most 1,000. */
  readonly limit?: number | undefined;
  /** Only the jobs that ran on the device with this id or name. */
  readonly device?: string | undefined;
  /** Only the jobs that keys of this name submitted. */
  readonly by?: string | undefined;
  /** Only the caller's own jobs. */
  readonly mine?: boolean | undefined;
}

/** Newest first. */
export async function findJobs(client: GridClient, { limit, device, by, mine }: JobFilter = {}): Promise<JobSummary[]> {
  const id = device === undefined ? undefined : await findDevice(client, device);
  return client.jobs(limit, id, { by, mine: mine === true ? 'true' : undefined });
}

const matching =
  (given: string) =>
  ({ id, name }: Named): boolean =>
    name === given || (given !== '' && id.startsWith(given));

/** Picks the job that a command means among several with the same name, which are ordered newest first. */
type JobChooser = (jobs: readonly JobSummary[]) => JobSummary | undefined;

export const newest: JobChooser = ([job]) => job;
export const newestDone: JobChooser = (jobs) => jobs.find(({ state }) => state === 'done');
/** The newest job that failed or was cancelled. It may have partial results, and can be retried. */
export const newestFailedOrCancelled: JobChooser = (jobs) => jobs.find(({ state }) => state === 'failed' || state === 'cancelled');
const onlyOneIn =
  (...states: readonly JobState[]): JobChooser =>
  (jobs) => {
    const [one, ...others] = jobs.filter(({ state }) => states.includes(state));
    return others.length === 0 ? one : undefined;
  };
/** For these commands, a name selects the only job whose state allows the action. */
export const CHOOSER_BY_ACTION = {
  cancel: onlyOneIn('queued', 'running', 'paused', 'sealing'),
  pause: onlyOneIn('queued', 'running'),
  resume: onlyOneIn('paused'),
} as const;

/** Receives a line for the user. */
type OnNote = (line: string) => void;

/**
 * Resolves an id, id prefix or name to a job's id. A name means the caller's own job. For a viewer, and in a tenant that shares its work,
 * it means a colleague's if the caller has none of that name.
 *
 * @param choose chooses among one tenant's jobs with the given name; without it, several matches are an error
 * @param onNote is told if the job is a colleague's, and if it is not the newest of that name
 * @throws GridError NOT_FOUND, or BAD_REQUEST if the text is ambiguous
 */
export async function findJob(client: GridClient, given: string, choose?: JobChooser, onNote?: OnNote): Promise<string> {
  if ((await idSchemas()).JobId.safeParse(given).success) {
    // The caller's next request reports a missing job or grid in its own terms.
    const found = onNote && (await Promise.all([client.whoami(), client.job(given)]).catch(() => undefined));
    if (found !== undefined) noteOwner(...found, onNote);
    return given;
  }
  const [caller, all] = await Promise.all([client.whoami(), searchedJobs(client, given)]);
  const named = all.filter((job) => job.name === given && hasSubmitted(caller, job));
  const inOwnTenant = named.filter(({ tenant }) => tenant === caller.tenant);
  const own = new Set(inOwnTenant.length > 0 ? inOwnTenant : named);
  const takesAnyName = own.size === 0 && (caller.role === 'viewer' || caller.sharesWork === true);
  const jobs = takesAnyName ? all : all.filter((job) => own.has(job) || job.id.startsWith(given));
  const other = jobs.length === 0 ? all.find(matching(given)) : undefined;
  if (other !== undefined) {
    const fix = `job ${shortId(other.id)} of ${other.submittedBy} has that name; if you mean it, give its id`;
    throw new GridError('NOT_FOUND', `you have no job ${JSON.stringify(given)}`, { fix });
  }
  const id = chooseJob(given, jobs, choose) ?? findOne(given, jobs, { what: 'job', list: 'corpgrid jobs', about: aboutJob });
  const [latest, ...older] = jobs.filter(matching(given));
  const chosen = older.find((job) => job.id === id);
  if (latest !== undefined && chosen !== undefined)
    onNote?.(
      `note: this is the older job ${shortId(id)} (${aboutJob(chosen)}); a newer job of that name is ${shortId(latest.id)} (${aboutJob(latest)})`,
    );
  noteOwner(caller, chosen ?? latest, onNote);
  return id;
}

/** Ignores the tenant: only admins see the jobs of other tenants, and they may have submitted those. */
function hasSubmitted(caller: Person, job: JobSummary): boolean {
  return ownerOf(job).name === personName(caller.name);
}

function noteOwner(caller: Person, job: JobSummary | undefined, onNote: OnNote | undefined): void {
  if (job === undefined || job.isRestricted === true || isSamePerson(caller, ownerOf(job))) return;
  const tenant = job.tenant === caller.tenant ? '' : ` of the tenant ${job.tenant}`;
  onNote?.(`note: the job ${JSON.stringify(job.name)} (${shortId(job.id)}) belongs to ${job.submittedBy}${tenant}`);
}

/** Applies `choose` if several jobs match and all have the given name and the same tenant. Otherwise returns null. */
export function chooseJob(given: string, jobs: readonly JobSummary[], choose: JobChooser | undefined): string | null {
  const found = jobs.filter(matching(given));
  const isOneName = found.length > 1 && found.every(({ name, tenant }) => name === given && tenant === found[0]?.tenant);
  return isOneName ? (choose?.(found)?.id ?? null) : null;
}

function aboutJob({ state, submittedAt, submittedBy }: JobSummary): string {
  return `${state}, of ${new Date(submittedAt).toISOString().slice(0, 16)}Z, by ${submittedBy}`;
}

/** Resolves an id, id prefix or name to a device's id. */
export async function findDevice(client: GridClient, given: string): Promise<string> {
  if ((await idSchemas()).DeviceId.safeParse(given).success) return given;
  return findOne(given, await client.devices(), { what: 'device', list: 'corpgrid devices' });
}

/** Resolves an id, a prefix of an id or of a hash, or else a job as in `findJob`, to an environment's id. */
export async function findEnvironment(client: GridClient, given: string, onNote?: OnNote): Promise<string> {
  const named = (await client.environments()).map(({ id, name, built }) => ({
    id,
    name: given !== '' && built?.id.startsWith(given) === true ? given : name,
  }));
  if (!named.some(matching(given))) {
    const isJob = (await idSchemas()).JobId.safeParse(given).success || (await searchedJobs(client, given)).some(matching(given));
    const ofJob = isJob ? (await client.job(await findJob(client, given, newest, onNote))).environment?.id : undefined;
    if (ofJob !== undefined) return ofJob;
  }
  return findOne(given, named, { what: 'environment', list: 'corpgrid environments' });
}

/**
 * The lock of what `findEnvironment` finds. For a job it is that of the job's own environment, even if that was rebuilt since.
 */
export async function findLock(client: GridClient, given: string, onNote?: OnNote): Promise<EnvironmentLock> {
  if ((await idSchemas()).JobId.safeParse(given).success) return client.jobLock(given);
  const isJob = SHORT_ID.test(given) && (await searchedJobs(client, given)).some(({ id }) => id.startsWith(given));
  if (isJob) return client.jobLock(await findJob(client, given, undefined, onNote));
  return client.environmentLock(await findEnvironment(client, given, onNote));
}

/** Resolves an id, an id prefix, or else a job as in `findJob`, to an erasure's id. A deleted job has no name any more. */
export async function findErasure(client: GridClient, given: string, onNote?: OnNote): Promise<string> {
  if ((await idSchemas()).JobId.safeParse(given).success) return given;
  const named = (await client.erasures({ limit: MAX_SEARCHED })).map(({ id }) => ({ id, name: id }));
  if (!named.some(matching(given)) && (await searchedJobs(client, given)).some(matching(given)))
    return findJob(client, given, newest, onNote);
  return findOne(given, named, { what: 'erasure', list: 'corpgrid erasures' });
}

/** Resolves an id, id prefix or name to an API key's id. Names and prefixes match only valid keys. */
export async function findKey(client: GridClient, given: string): Promise<string> {
  const keys = await client.keys();
  if (keys.some(({ id }) => id === given)) return given;
  const valid = keys.filter((key) => keyState(key, Date.now()) === 'valid');
  return findOne(given, valid, { what: 'key', list: 'corpgrid keys list' });
}

interface Kind<T> {
  readonly what: string;
  readonly list: string;
  /** Describes a candidate in the error message for an ambiguous match. */
  readonly about?: (one: T) => string;
}

export function findOne<T extends Named>(given: string, all: readonly T[], { what, list, about }: Kind<T>): string {
  // Names have no priority over id prefixes, so a machine named like another's id prefix cannot receive that one's commands.
  const found = all.filter(matching(given));
  const [one, ...others] = found;
  if (one === undefined)
    throw new GridError('NOT_FOUND', `there is no ${what} ${JSON.stringify(given)}`, { path: 'ID', fix: `\`${list}\` lists them` });
  if (others.length === 0) return one.id;
  const ids = found.slice(0, 5).map((one) => (about === undefined ? one.id : `${one.id} (${about(one)})`));
  const more = found.length > ids.length ? ' ...' : '';
  throw new GridError('BAD_REQUEST', `${found.length} ${what}s match ${JSON.stringify(given)}`, {
    path: 'ID',
    fix: `give the id of one: ${ids.join(', ')}${more}`,
  });
}
