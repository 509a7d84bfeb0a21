import { deploymentActor } from '#actors/deployment/deployment.actor.ts';
import {
  DeploymentProtocol,
  type DeploymentRef,
  type DeploymentRoutes,
  type DeploymentsRef,
} from '#actors/deployment/deployment.protocol.ts';
import { type DeploymentsArgs, deploymentsActor } from '#actors/deployment/deployments.actor.ts';
import type { System } from '#runtime/actor/system.ts';
import { askByName } from '#runtime/cluster/call.ts';
import type { Cluster } from '#runtime/cluster/cluster.ts';
import type { EntityHost } from '#runtime/cluster/entity-host.ts';
import { GridError } from '#runtime/errors.ts';

/** Deployments as entities of the coordinators' cluster: each lives on the owner of its partition. */

export const DEPLOYMENT = 'deployment';
/** Activation may have to wait for the database to recover. */
const PARTITION_CHANGE_ASK = { timeoutMs: 600_000 };

export function spawnDeployments(system: System, args: Omit<DeploymentsArgs, 'deployment'>): DeploymentsRef {
  return system.spawn({ id: 'deployments', actor: deploymentsActor, restart: 'permanent', args: { ...args, deployment: deploymentActor } });
}

export function deploymentHost(deployments: () => DeploymentsRef): EntityHost {
  return {
    activate: (epochs) => deployments().gained(epochs, PARTITION_CHANGE_ASK),
    deactivate: (partitions) => deployments().released(partitions, PARTITION_CHANGE_ASK),
    tell: () => 'closed',
    async ask(id, name, payload, timeoutMs) {
      const ref = await deployments().find({ id, start: name === 'deploy' || name === 'remove' }, { timeoutMs });
      if (ref === null) throw new GridError('NOT_FOUND', 'the deployment has no version', { fix: 'deploy it again' });
      return askByName(ref, DeploymentProtocol, name, payload, timeoutMs);
    },
  };
}

export function deploymentRoutes(cluster: Pick<Cluster, 'ask'>): DeploymentRoutes {
  return (id) =>
    new DeploymentProtocol.Ref({
      path: `${DEPLOYMENT}/${id}`,
      tell: () => 'closed',
      ask: (message, payload, timeoutMs) => cluster.ask(DEPLOYMENT, id, message, payload, timeoutMs),
    }) as DeploymentRef;
}
