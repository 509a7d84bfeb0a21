import { randomUUID } from 'node:crypto';

import type { DeploymentDetail } from '#contract/api/deployments.ts';
import { GridError } from '#runtime/errors.ts';

import type { DeploymentAddress } from '../client/api/deployments.ts';
import { follow, retrying } from '../client/follow.ts';
import { type GridClient, TIMERS } from '../client/grid-client.ts';
import type { Deployment, DeployOptions, Deployments } from './deployments.ts';
import { entityCalls } from './entity-calls.ts';

/** Waits until the version that this request has created is the current one. @throws GridError WORKER_FAILED */
async function awaitVersion(
  client: GridClient,
  at: DeploymentAddress,
  id: string,
  onWaiting?: (reason: string) => void,
): Promise<DeploymentDetail> {
  const versionIn = ({ versions }: DeploymentDetail) => versions.find((version) => version.id === id);
  let told: string | undefined;
  const onProgress = (detail: DeploymentDetail): void => {
    if (versionIn(detail)?.state === 'loading' && detail.waiting !== undefined && detail.waiting !== told)
      onWaiting?.((told = detail.waiting));
  };
  const detail = await follow(
    () => client.deployment(at),
    (one) => versionIn(one)?.state !== 'loading',
    { onProgress },
  );
  const { state = 'failed', version = '', reason = 'the grid has lost it' } = versionIn(detail) ?? {};
  if (state !== 'failed') return detail;
  const kept = detail.version === null ? '' : `; version ${detail.version} is still running`;
  throw new GridError('WORKER_FAILED', `version ${version} of ${at.name} did not load: ${reason}`, {
    fix: `correct that, and deploy it again${kept}`,
  });
}

export async function deployModule(client: GridClient, given: DeployOptions): Promise<DeploymentDetail> {
  const [{ packDeployment }, { uploadJobs }, { DeploymentName }, { inherit }] = await Promise.all([
    import('./pack-deployment.ts'),
    import('../client/submit-job.ts'),
    import('#contract/api/deployments.ts'),
    import('./inherit-options.ts'),
  ]);
  const { error } = DeploymentName.safeParse(given?.name);
  if (error)
    throw new GridError('BAD_SPEC', error.issues[0]?.message ?? 'is missing', { path: 'name', fix: 'choose a name such as support' });
  const at = { name: given.name, tenant: given.tenant };
  const { options, inheritable } = await inherit(client, at, given);
  const job = await packDeployment(options);
  await uploadJobs(client, [job]).finally(() => job.close());
  const { anyPool, retryForSeconds, skipTrial } = options;
  await retrying(() => client.deploy(at, { id: job.id, spec: job.spec, anyPool, retryForSeconds, skipTrial, options: inheritable }));
  return awaitVersion(client, at, job.id, options.onWaiting);
}

/** @param asJson payloads and replies must be JSON, as over plain HTTP */
export function deploymentHandle(
  client: GridClient,
  at: DeploymentAddress,
  onWaiting?: (reason: string) => void,
  asJson = false,
): Deployment {
  return {
    name: at.name,
    ...entityCalls({
      timers: TIMERS,
      asJson,
      whyWaiting: async () => (await client.deployment(at)).waiting,
      send: (entity, calls, timeoutMs, signal) => client.callEntity(at, entity, { calls: [...calls], timeoutMs }, signal),
      async stream(entity, call, listener, signal) {
        const { followCall } = await import('./call-events.ts');
        return followCall((aborted) => client.openCall(at, entity, call, aborted), listener, signal);
      },
      async watch(entity, known, onState, signal) {
        const { followWatch } = await import('./call-events.ts');
        return followWatch((aborted) => client.openWatch(at, entity, 'encoded', known, aborted), onState, signal);
      },
    }),
    status: () => client.deployment(at),
    entities: ({ kind, prefix, after, limit } = {}) =>
      client.entities(at, { kind, prefix, afterKind: after?.kind, afterId: after?.id, limit }),
    entity: (kind, id) => client.entity(at, { kind, id }),
    deleteEntity: async (kind, id) => void (await client.deleteEntity(at, { kind, id })),
    logs: (after, entity) => client.deploymentLogs(at, after, entity),
    setAside: (after) => client.setAside(at, after),
    retry: async (number, options) => void (await client.retryMessage(at, number, options?.force)),
    retryAll: () => client.retryAllMessages(at),
    setLimits: (change) => client.setDeploymentLimits(at, change),
    discard: async (number) => void (await client.discardMessage(at, number)),
    async rollback(version) {
      const id = randomUUID();
      await retrying(() => client.rollback(at, { id, version }));
      return awaitVersion(client, at, id, onWaiting);
    },
    delete: async () => void (await client.deleteDeployment(at)),
  };
}

export function deploymentsOf(client: GridClient): Deployments {
  return {
    async deploy(options) {
      await deployModule(client, options);
      return deploymentHandle(client, { name: options.name, tenant: options.tenant }, options.onWaiting);
    },
    deployments: {
      list: () => client.deployments(),
      get: (name, { tenant } = {}) => deploymentHandle(client, { name, tenant }),
    },
  };
}
