import type { KeySummary } from '#contract/api/access.ts';
import { keyState } from '#contract/api/key-state.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { JobState } from '#contract/jobs/job-states.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridClient } from './grid-client.ts';

/** People name things by what they see: the beginning of an id, or a name that only one has. */

/** Loaded on demand, because commands that only list things need no zod. */
const idSchemas = () => import('#contract/primitives.ts');

interface Named {
  readonly id: string;
  readonly name: string;
}

/** How many jobs are looked through; an older one is named by its whole id. */
const RECENT = 1_000;

/** Of several jobs with one name, newest first, the one that a command can only mean. */
type Meaning = (jobs: readonly JobSummary[]) => JobSummary | undefined;

export const newest: Meaning = ([job]) => job;
export const newestDone: Meaning = (jobs) => jobs.find(({ state }) => state === 'done');
/** What has results in part, and can be run again. */
export const newestCutShort: Meaning = (jobs) => jobs.find(({ state }) => state === 'failed' || state === 'cancelled');
const onlyOneIn =
  (...states: readonly JobState[]): Meaning =>
  (jobs) => {
    const [one, ...others] = jobs.filter(({ state }) => states.includes(state));
    return others.length === 0 ? one : undefined;
  };
/** What is stopped or held by name is the one job that still can be. */
export const CONTROLLED = {
  cancel: onlyOneIn('queued', 'running', 'paused', 'sealing'),
  pause: onlyOneIn('queued', 'running'),
  resume: onlyOneIn('paused'),
} as const;

/**
 * The id of the job that is meant.
 *
 * @param meaning chooses where several jobs of one tenant have the given name; without it nobody guesses
 * @throws GridError NOT_FOUND, BAD_REQUEST when several could be meant
 */
export async function findJob(client: GridClient, given: string, meaning?: Meaning): Promise<string> {
  if ((await idSchemas()).JobId.safeParse(given).success) return given;
  const jobs = await client.jobs(RECENT);
  return chooseJob(given, jobs, meaning) ?? findOne(given, jobs, { what: 'job', list: 'corpgrid jobs', about: aboutJob });
}

/** Null where the name says it all, or too little. */
export function chooseJob(given: string, jobs: readonly JobSummary[], meaning: Meaning | undefined): string | null {
  const found = jobs.filter(({ id, name }) => name === given || (given !== '' && id.startsWith(given)));
  const isOneName = found.length > 1 && found.every(({ name, tenant }) => name === given && tenant === found[0]?.tenant);
  return isOneName ? (meaning?.(found)?.id ?? null) : null;
}

function aboutJob({ state, submittedAt }: JobSummary): string {
  return `${state}, of ${new Date(submittedAt).toISOString().slice(0, 16)}Z`;
}

/** The same for a device. */
export async function findDevice(client: GridClient, given: string): Promise<string> {
  if ((await idSchemas()).DeviceId.safeParse(given).success) return given;
  return findOne(given, await client.devices(), { what: 'device', list: 'corpgrid devices' });
}

/** The same for a key. Of those with one name only a valid one can be meant. */
export async function findKey(client: GridClient, given: string): Promise<string> {
  const keys = (await client.get('/api/keys')) as KeySummary[];
  if (keys.some(({ id }) => id === given)) return given;
  const valid = keys.filter((key) => keyState(key, Date.now()) === 'valid');
  return findOne(given, valid, { what: 'key', list: 'corpgrid keys list' });
}

interface Kind<T> {
  readonly what: string;
  readonly list: string;
  /** Tells those apart that could be meant. */
  readonly about?: (one: T) => string;
}

export function findOne<T extends Named>(given: string, all: readonly T[], { what, list, about }: Kind<T>): string {
  // Who names his machine like the beginning of another one's id shall not get what is meant for that.
  const found = all.filter(({ id, name }) => name === given || (given !== '' && id.startsWith(given)));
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
