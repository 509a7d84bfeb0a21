import type { ProvidedEnvironment, WantedEnvironment } from '#contract/api/environments.ts';
import { archOf, systemOf } from '#contract/environments/built-environment.ts';
import { explainIssues } from '#contract/explain.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';

import { type Asker, resolveEnvironment, type Resolver } from './resolve-environment.ts';

/** A machine may sleep through a weekend during the download. */
const URL_TTL_SECONDS = 72 * 3600;

/** Finds or starts the build of an environment that a client wants to mount itself, as a job with default settings would. */
export async function provideEnvironment(
  resolver: Resolver,
  asker: Omit<Asker, 'spec'>,
  { environment, platform, pools }: WantedEnvironment,
  byAdmin = false,
): Promise<ProvidedEnvironment> {
  const constraints = { os: [systemOf(platform)], arch: [archOf(platform)], ...(pools && { pools }) };
  const job = { version: 1, name: 'local', run: ['true'], shards: { count: 1 }, environment, constraints };
  const parsed = JobSpec.safeParse(job);
  if (!parsed.success) throw new GridError('BAD_SPEC', explainIssues(parsed.error).message, { path: 'environment' });
  const spec = { ...parsed.data, ...(byAdmin && { byAdmin }) };
  const first = await resolveEnvironment(resolver, { ...asker, spec });
  // As for a job, the second step replaces a build that would wait longer than this client must.
  const { builtEnvironment: built, environmentBuild } = (await resolveEnvironment(resolver, { ...asker, spec: first.spec })).spec;
  if (environmentBuild === undefined) throw new GridError('UNREACHABLE', 'the local agent has not connected yet', { fix: 'try again' });
  if (built === undefined) return { build: environmentBuild.job };
  const archive = { ...built.archive, get: await resolver.services.objects.presignGet(built.archive, URL_TTL_SECONDS) };
  return { build: environmentBuild.job, order: { id: built.id, archive, tenant: asker.tenant } };
}
