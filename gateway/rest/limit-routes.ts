import type { JobLimitsChange, ResourceSummary } from '#contract/api/job-limits.ts';
import type { KeyLimits } from '#contract/api/usage.ts';
import { isVisibleTo } from '#contract/jobs/private-job.ts';
import { GridError } from '#runtime/errors.ts';
import type { ApiKeyRow } from '#store/rows.ts';
import { countedAttempts, type LimitedJob } from '#store/rules/quota.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

const amountOf = ({ uses = {} }: LimitedJob, name: string): number => (Object.hasOwn(uses, name) ? (uses[name] ?? 0) : 0);

/** The limits of keys and persons, and counted resources, such as software licences, of which only a set number may be in use. */
export function limitRoutes(serve: Serve, { services, placement, jobs, host }: GatewayArgs): void {
  /** Limits set on a misspelt key would have no effect. */
  async function keyNamed(id: string): Promise<ApiKeyRow> {
    const key = await services.store.findApiKey(id);
    if (key !== null) return key;
    throw new GridError('NOT_FOUND', `there is no key ${id}`, { path: 'id', fix: '`corpgrid keys list` shows their ids' });
  }

  /** Returns the number of jobs whose priority was lowered. */
  async function limitJobs(key: ApiKeyRow, change: JobLimitsChange, rates?: Partial<KeyLimits>): Promise<number> {
    const lowered = await services.store.changePersonLimits(key, change, rates && { ...rates, key: key.id });
    // This only informs the jobs' actors. A job may have ended meanwhile, and placement also reads priorities from the store.
    for (const job of lowered) await jobs.setPriority(job, change.maxPriority ?? 0, null).catch(() => {});
    placement.policiesChanged();
    return lowered.length;
  }

  serve('GET /api/keys/:id/limits', async ({ params }) => services.store.keyLimits((await keyNamed(params.id)).id));

  serve('PUT /api/keys/:id/limits', async ({ params, body }) => {
    const { id } = await keyNamed(params.id);
    await services.store.setKeyLimits(id, body);
    return services.store.keyLimits(id);
  });

  serve('PATCH /api/keys/:id/limits', async ({ params, body: { maxPriority, maxCores, ...rates } }) => {
    const key = await keyNamed(params.id);
    await limitJobs(key, { maxPriority, maxCores }, rates);
    return services.store.keyLimits(key.id);
  });

  serve('PUT /api/keys/:id/job-limits', async ({ params, body }) => {
    const key = await keyNamed(params.id);
    const loweredJobs = await limitJobs(key, body);
    const limitsOf = await services.store.personLimits();
    return { tenant: key.tenant, name: key.name, ...limitsOf(key), loweredJobs };
  });

  async function summaryOf(name: string, count: number, users: readonly LimitedJob[], scope: string | null): Promise<ResourceSummary> {
    const usedBy = (job: LimitedJob): number => amountOf(job, name) * countedAttempts(job, 'resource');
    const shown = users.filter((job) => usedBy(job) > 0 && isVisibleTo(scope, job.id, job.tenant));
    const ids = shown.map(({ id }) => id);
    const names = await services.store.jobNames(ids, scope);
    const holders = shown.map((job) => {
      return { job: job.id, name: names.get(job.id) ?? '', tenant: job.tenant, submittedBy: job.person, used: usedBy(job) };
    });
    return { name, count, used: users.reduce((sum, job) => sum + usedBy(job), 0), holders };
  }

  serve('GET /api/resources', async ({ scope }) => {
    const users = await services.store.resourceUsers(host.clock.wall());
    return Promise.all(Array.from(await services.store.countedResources(), ([name, count]) => summaryOf(name, count, users, scope)));
  });

  serve('PUT /api/resources/:name', async ({ params: { name }, body: { count, create } }) => {
    await services.store.setCountedResource(name, count, create);
    placement.policiesChanged();
    return summaryOf(name, count, await services.store.resourceUsers(host.clock.wall()), null);
  });

  serve('DELETE /api/resources/:name', async ({ params: { name } }) => {
    if (!(await services.store.countedResources()).has(name))
      throw new GridError('NOT_FOUND', `there is no counted resource ${name}`, { fix: '`corpgrid resources` lists them' });
    const user = (await services.store.resourceUsers()).find((job) => amountOf(job, name) > 0);
    if (user !== undefined) {
      const fix = `wait until it has ended, or cancel it with \`corpgrid cancel ${user.id}\``;
      throw new GridError('CONFLICT', `job ${user.id} of ${user.person} uses ${name}`, { fix });
    }
    await services.store.setCountedResource(name, null);
    return { name, deleted: true as const };
  });
}
