import { setTimeout as sleep } from 'node:timers/promises';

import type { BackgroundUpload } from '#bin/commands/jobs/background-upload.ts';
import type { GridOptions } from '#bin/commands/settings.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { JobFile } from '#contract/jobs/job-file.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { recallOrigin } from '#sdk/client/missed/job-misses.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';

import { captureHost } from './capture-host.ts';
import { gridBuilder } from './grid-builder.ts';
import type { Repairer } from './repair-run.ts';

/** Agents report a record after about two seconds. The pause between polls grows with the time for which a job is followed. */
const POLL_MS = { first: 3_000, least: 1_000, most: 5_000, growth: 1.2 };

export type RepairerOf = (submitted: JobSummary) => Promise<Repairer | undefined>;

function effectOf({
  network,
  secrets,
  buckets,
  notify,
}: Partial<Record<'network' | 'secrets' | 'buckets' | 'notify', unknown>>): string | undefined {
  const effects = { 'a network': network, secrets, 'a bucket': buckets, notices: notify };
  return Object.entries(effects).find(([, value]) => value)?.[0];
}

/**
 * Calls `submit` with the jobs, and a function that gives the repairer of each. They stay open until `submit` has settled, because later
 * trials need their rows and files.
 */
export async function withRepairer<T>(
  client: GridClient,
  jobs: readonly PackedJob[],
  submit: (jobs: readonly PackedJob[], repairerOf: RepairerOf) => Promise<T>,
): Promise<T> {
  const repairerOf: RepairerOf = async (submitted) => {
    const job = jobs.find(({ id }) => id === submitted.id);
    if (job?.repair === undefined || job.origin === undefined || job.origin.isUnwatched || submitted.session) return undefined;
    const { Repairer } = await import('./repair-run.ts');
    const effect = effectOf({ ...job.spec, notify: job.notify });
    return new Repairer(client, submitted, { origin: job.origin, repair: job.repair, effect, hasInput: true });
  };
  try {
    return await submit(
      jobs.map((job) => (job.repair === undefined ? job : { ...job, close: () => undefined })),
      repairerOf,
    );
  } finally {
    for (const job of jobs) if (job.repair !== undefined) job.close();
  }
}

/** The repairer of a job that another process has submitted from this machine. */
export async function storedRepairer(client: GridClient, job: JobSummary, options: GridOptions): Promise<Repairer | undefined> {
  const origin = recallOrigin(job.id);
  if (origin?.recipe === undefined || origin.isUnwatched || job.session) return undefined;
  const [{ Repairer }, { repairOfStored }] = await Promise.all([import('./repair-run.ts'), import('#sdk/client/capture/pack-stored.ts')]);
  const repair = repairOfStored(client, job, origin, { captureHost: captureHost(() => {}), builder: gridBuilder(options, () => {}) });
  const effect = effectOf({ ...(origin.recipe.job as JobFile), buckets: job.buckets });
  return new Repairer(client, job, { origin, repair, effect, hasInput: false });
}

export interface Repairing {
  readonly signal: AbortSignal;
  /** A repair needs all files of its job. */
  readonly upload?: BackgroundUpload | undefined;
}

/** Polls one job at a time, and returns the first repairer that has something to do. */
async function firstDue(repairers: readonly Repairer[], { signal, upload }: Repairing): Promise<Repairer> {
  await sleep(POLL_MS.first, undefined, { signal });
  for (let pause = POLL_MS.least; ; pause = Math.min(POLL_MS.most, pause * POLL_MS.growth)) {
    for (const repairer of repairers) {
      // The check at the job's end makes up for a poll that fails.
      if ((await repairer.poll(signal).catch(() => false)) && upload?.isComplete !== false) return repairer;
      await sleep(Math.max(POLL_MS.least / 4, pause / repairers.length), undefined, { signal });
    }
  }
}

/**
 * Runs `follow`, and checks the running jobs meanwhile. After a miss it aborts `follow`, so that trials and questions have the terminal to
 * themselves, and then calls it again. A repairer may then have another job.
 */
export async function whileChecking<T>(
  repairers: readonly Repairer[],
  options: Repairing,
  follow: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  if (repairers.length === 0) return follow(options.signal);
  for (;;) {
    const stop = new AbortController();
    const signal = AbortSignal.any([options.signal, stop.signal]);
    const due = firstDue(repairers, { ...options, signal })
      .catch(() => undefined)
      .finally(() => stop.abort());
    try {
      return await follow(signal);
    } catch (error) {
      if (!stop.signal.aborted || options.signal.aborted) throw error;
    } finally {
      stop.abort();
    }
    await (await due)?.actEarly(options.signal);
  }
}

/** For a command that prints no output before the end: follows jobs and their repairs, and returns the last repair of each, or the job. */
export async function followRepairs(
  submitted: readonly JobSummary[],
  repairers: readonly (Repairer | undefined)[],
  options: Repairing,
  follow: (jobs: readonly JobSummary[], signal: AbortSignal) => Promise<JobSummary[]>,
): Promise<JobSummary[]> {
  const latest = (): JobSummary[] => submitted.map((job, n) => repairers[n]?.job ?? job);
  const given = repairers.filter((each) => each !== undefined);
  for (;;) {
    const ended = await whileChecking(given, options, (signal) => follow(latest(), signal));
    await options.upload?.finish(ended, options.signal);
    let isRepaired = false;
    for (const [n, job] of ended.entries()) if ((await repairers[n]?.next(job, options.signal)) !== undefined) isRepaired = true;
    if (!isRepaired) return ended;
  }
}
