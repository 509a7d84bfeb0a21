import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { EnvironmentSummary } from '#contract/api/environments.ts';
import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { isPrivateJob, isVisibleTo } from '#contract/jobs/private-job.ts';
import { GridError } from '#runtime/errors.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { EnvironmentRow } from '#store/environments.ts';

import { settleBuild } from './build-result.ts';
import { storedLock } from './check-environment.ts';
import { environmentIdsOf } from './environment-users.ts';

const MAX_PARALLEL_LOOKUPS = 8;

/** The cache of environments as the API shows it. `tenant` is the caller's, or null for an admin. */
export interface EnvironmentService {
  list(tenant: string | null): Promise<EnvironmentSummary[]>;
  /** @throws GridError NOT_FOUND, also for the environment of another tenant */
  find(id: string, tenant: string | null): Promise<EnvironmentSummary>;
  /** @throws GridError CONFLICT while it is being built */
  lock(id: string, tenant: string | null): Promise<EnvironmentLock>;
  /**
   * The lock of the environment that a job got. The cache may have another one for the same request by now, or none.
   *
   * @throws GridError NOT_FOUND; CONFLICT if the job has no environment
   */
  lockOfJob(job: string, tenant: string | null): Promise<EnvironmentLock>;
  /**
   * Deletes the environment, and cancels its build if that is still running. Jobs that already have the environment keep it.
   *
   * @throws GridError FORBIDDEN if a model server uses it and the caller is no admin, because its next build may have other versions
   */
  remove(id: string, tenant: string | null): Promise<void>;
}

export function createEnvironmentService(services: Services, jobs: Pick<JobService, 'control'>, clock: Clock): EnvironmentService {
  const { store, objects } = services;

  /** Null if the environment's build has failed. A build that no job waits for any more is settled here. */
  async function summaryOf(row: EnvironmentRow): Promise<EnvironmentSummary | null> {
    if (row.built !== null) return { ...row, state: 'ready' };
    const build = await store.findJob(row.build);
    const result = build && (await settleBuild(services, row.id, build, clock.wall()));
    if (result === null || result.type === 'failed') return null;
    return result.type === 'ready'
      ? { ...row, built: result.built, builder: result.builder, state: 'ready' }
      : { ...row, state: 'building' };
  }

  async function find(id: string, tenant: string | null): Promise<EnvironmentSummary> {
    const row = await store.findEnvironment(id);
    const summary = row === null || (tenant !== null && row.tenant !== tenant) ? null : await summaryOf(row);
    if (summary === null) throw new GridError('NOT_FOUND', `no environment ${id}`, { fix: '`corpgrid environments` lists them' });
    return summary;
  }

  async function lockOf(built: BuiltEnvironment): Promise<EnvironmentLock> {
    const lock = await storedLock(objects, built);
    if (lock !== null) return lock;
    throw new GridError('CONFLICT', `the environment with the hash ${built.id} has no valid lock`, {
      fix: 'name the packages or the image in `environment`, and let the grid build it',
    });
  }

  return {
    find,
    async list(tenant) {
      const summaries = await mapBounded(await store.listEnvironments(tenant), MAX_PARALLEL_LOOKUPS, summaryOf);
      return summaries.filter((summary) => summary !== null);
    },
    async lock(id, tenant) {
      const { built, build } = await find(id, tenant);
      if (built === null) {
        throw new GridError('CONFLICT', `the environment ${id} is still being built`, { fix: `wait for its build, job ${build}` });
      }
      return lockOf(built);
    },
    async lockOfJob(id, tenant) {
      const job = await store.findJob(id);
      if (job === null || isPrivateJob(id) || !isVisibleTo(tenant, job.id, job.tenant)) {
        throw new GridError('NOT_FOUND', `no job ${id}`, { fix: '`corpgrid jobs` lists them' });
      }
      const { environment, builtEnvironment } = job.spec;
      if (builtEnvironment !== undefined) return lockOf(builtEnvironment);
      if (environment !== undefined && job.finishedAt === null) {
        throw new GridError('CONFLICT', `job ${id} does not have its environment yet`, { fix: 'wait until the job is running' });
      }
      const problem = environment === undefined ? 'asked for no environment' : 'ended before its environment was built';
      throw new GridError('CONFLICT', `job ${id} ${problem}`, { fix: 'name another job, or one of `corpgrid environments`' });
    },
    async remove(id, tenant) {
      const { state, build } = await find(id, tenant);
      if (tenant !== null && (await store.listModelServers()).flatMap(environmentIdsOf).includes(id))
        throw new GridError('FORBIDDEN', `a model server uses the environment ${id}`, { fix: 'ask an admin to delete it' });
      if (state === 'building') {
        await jobs.control(build, 'cancel', tenant).catch((error: unknown) => {
          // The build has just ended.
          if ((error as GridError).code !== 'CONFLICT') throw error;
        });
      }
      await store.deleteEnvironment(id, build);
    },
  };
}
