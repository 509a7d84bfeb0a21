import { EnvironmentPlatform } from '#contract/environments/built-environment.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { scopeOfJob } from '#contract/pools/pool-rules.ts';
import type { Store } from '#store/store.ts';

import { environmentId } from './build-job.ts';

/** The ids that the environment of such a job has, one for each platform. */
export function environmentIdsOf(job: { readonly tenant: string; readonly spec: JobSpec }): string[] {
  const request = job.spec.environment;
  return request === undefined ? [] : EnvironmentPlatform.options.map((platform) => environmentId(scopeOfJob(job), { request, platform }));
}

/**
 * The environments of model servers, and of the versions that a deployment runs or can return to. Each replica and each worker asks for
 * its environment again, and a new build could have other versions of the packages.
 */
export async function environmentsInUse(store: Pick<Store, 'listDeployments' | 'listModelServers'>): Promise<string[]> {
  const [servers, deployments] = await Promise.all([store.listModelServers(), store.listDeployments(null)]);
  const workers = deployments.flatMap(({ tenant, versions }) =>
    (versions ?? []).filter(({ state }) => state !== 'failed').map(({ spec }) => ({ tenant, spec })),
  );
  return [...new Set([...servers, ...workers].flatMap(environmentIdsOf))];
}
