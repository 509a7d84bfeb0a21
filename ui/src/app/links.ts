import type { DeploymentAddress } from '#sdk/client/api/deployments.ts';

/** The addresses of things that several pages link to. */

export function jobHref(job: string, shard?: number): string {
  return `/jobs/${encodeURIComponent(job)}${shard === undefined ? '' : `?shard=${shard}`}`;
}

/** The page of one job, or of the pipeline whose steps these jobs are. */
export function runHref(jobs: readonly string[]): string {
  return `${jobHref(jobs[0] ?? '')}${jobs.length > 1 ? '/pipeline' : ''}`;
}

/** The unfinished jobs of a person. */
export function openJobsHref(by: string, tenant: string): string {
  return `/jobs?${new URLSearchParams({ state: 'open', by, tenant }).toString()}`;
}

export function deviceHref(device: string): string {
  return `/devices/${encodeURIComponent(device)}`;
}

export function erasureHref(id: string): string {
  return `/erasures/${encodeURIComponent(id)}`;
}

export function modelHref(model: string): string {
  return `/models/${encodeURIComponent(model)}`;
}

/** Names are unique only within a tenant, so the address of a page has the tenant too. */
export function deploymentHref({ name, tenant }: DeploymentAddress, entity?: { readonly kind: string; readonly id: string }): string {
  const path = [name, ...(entity ? [entity.kind, entity.id] : [])].map((segment) => encodeURIComponent(segment)).join('/');
  return `/deployments/${path}${tenant === undefined ? '' : `?tenant=${encodeURIComponent(tenant)}`}`;
}

export function scheduleHref(name: string, tenant: string): string {
  return `/schedules/${encodeURIComponent(name)}?tenant=${encodeURIComponent(tenant)}`;
}
