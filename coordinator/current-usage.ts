import type { JobUsage } from '#actors/placement/placement.protocol.ts';
import type { CurrentFigures, CurrentUsage } from '#contract/api/current-usage.ts';
import { waitedSeconds } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { personName } from '#contract/api/person.ts';

type Part = Partial<CurrentFigures> & Pick<JobUsage, 'tenant' | 'person'>;

function sumOf(parts: readonly Part[]): CurrentFigures {
  const sum = (name: keyof CurrentFigures): number => Number(parts.reduce((total, part) => total + (part[name] ?? 0), 0).toFixed(3));
  const longestWaitSeconds = parts.reduce((most, part) => Math.max(most, part.longestWaitSeconds ?? 0), 0);
  const counts = { running: sum('running'), suspended: sum('suspended'), waitingJobs: sum('waitingJobs') };
  return { ...counts, cores: sum('cores'), gpus: sum('gpus'), longestWaitSeconds };
}

const byCores = (a: CurrentFigures, b: CurrentFigures): number => b.cores - a.cores;

/** @param scope the only tenant that the caller may see */
export function currentUsage(
  jobs: Iterable<JobUsage>,
  waiting: readonly JobSummary[],
  scope: string | undefined,
  now: number,
): CurrentUsage {
  const parts: Part[] = [
    ...[...jobs].filter(({ running, displaced }) => running + displaced > 0).map((job) => ({ ...job, suspended: job.displaced })),
    ...waiting.map((job) => ({ tenant: job.tenant, person: job.submittedBy, waitingJobs: 1, longestWaitSeconds: waitedSeconds(job, now) })),
  ];
  const { shown = [], hidden = [] } = Object.groupBy(parts, ({ tenant }) => (tenant === (scope ?? tenant) ? 'shown' : 'hidden'));
  const tenants = [...Map.groupBy(shown, ({ tenant }) => tenant)].map(([tenant, all]) => {
    const people = [...Map.groupBy(all, ({ person }) => personName(person))].map(([person, own]) => ({ person, ...sumOf(own) }));
    return { tenant, ...sumOf(all), people: people.sort(byCores) };
  });
  const { running, cores, gpus } = sumOf(hidden);
  return { tenants: tenants.sort(byCores), others: { running, cores, gpus } };
}
