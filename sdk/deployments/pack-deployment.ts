import { DEFAULT_TURN_SECONDS } from '#contract/deployments/limits.ts';

import type { PackedJob } from '../client/pack-job.ts';
import { packModule } from '../workers/pack-workers.ts';
import type { DeployOptions } from './deployments.ts';

/** Turns the options of a deployment into the spec of its workers' jobs. @throws like `packDefinition` */
export async function packDeployment({
  name,
  anyPool: _anyPool,
  retryForSeconds: _retryForSeconds,
  skipTrial: _skipTrial,
  reset: _reset,
  onInherited: _onInherited,
  onWaiting: _onWaiting,
  limits,
  ...options
}: DeployOptions): Promise<PackedJob> {
  const program = {
    main: new URL('./entity-worker.main.ts', import.meta.url),
    options: ['name', 'anyPool', 'retryForSeconds', 'skipTrial', 'reset', 'onInherited', 'onWaiting'],
    provides: 'corpgrid',
  };
  return packModule({ ...options, limits: { timeoutSeconds: DEFAULT_TURN_SECONDS, ...limits } }, name, program);
}
