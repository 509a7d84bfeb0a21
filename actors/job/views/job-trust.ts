import type { AppTrust, TrustRegistry } from '#actors/quorum/trust-registry.ts';
import { accessNeedsOf } from '#contract/agent/access-order.ts';
import { awaitedSources, awaitedUrls } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { environmentsOf, systemsOf } from '#contract/jobs/job-systems.ts';
import { languagesOf } from '#contract/jobs/kernels/gpu-kernel.ts';
import { jobScopeOf } from '#contract/pools/job-scope.ts';
import { programOf } from '#store/program.ts';

/** The devices' cached reputation for a job's program, which the registry calls a page. */
export interface JobTrust {
  readonly page: AppTrust;
  /** Switches to the page of the job's final spec. Call it before the first shard is leased. */
  update(spec: JobSpec): Promise<void>;
}

/** The built environment and the sources' files are part of the program, so a job that waits for them gets a page that forwards to the current one. */
export async function openJobTrust(registry: TrustRegistry, spec: JobSpec, tenant: string): Promise<JobTrust> {
  const pageOf = (of: JobSpec): Promise<AppTrust> =>
    registry.page(programOf(of).sha256, of.kind, {
      kernelLanguages: of.kernel && languagesOf(of.kernel),
      systems: systemsOf(of),
      environments: environmentsOf(of).map(({ platform, layout, minSystem }) => ({ platform, layout, ...(minSystem && { minSystem }) })),
      access: accessNeedsOf(of, tenant),
      scope: jobScopeOf({ tenant, spec: of }),
    });
  let current = await pageOf(spec);
  const hasEnvironment = spec.environment === undefined || spec.builtEnvironment !== undefined;
  if (hasEnvironment && awaitedSources(spec).length + awaitedUrls(spec).length === 0)
    return { page: current, update: () => Promise.resolve() };
  const page = new Proxy(current, {
    get(_first, name) {
      const member: unknown = Reflect.get(current, name);
      return typeof member === 'function' ? (member.bind(current) as unknown) : member;
    },
  });
  return { page, update: async (resolved) => void (current = await pageOf(resolved)) };
}
