import { type ActorDefinition, defineActor } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import { partitionOf } from '#store/rules/partition.ts';

import type { DeploymentArgs } from './deployment-parts.ts';
import { type DeploymentProtocol, type DeploymentRef, DeploymentsProtocol } from './deployment.protocol.ts';

export interface DeploymentsArgs extends Omit<DeploymentArgs, 'id' | 'epoch'> {
  readonly deployment: ActorDefinition<typeof DeploymentProtocol, DeploymentArgs>;
  /** The epochs of this coordinator's own partitions. */
  readonly owned: ReadonlyMap<number, number>;
}

/** Supervises one DeploymentActor for each deployment in this coordinator's partitions. */
export const deploymentsActor = defineActor({
  protocol: DeploymentsProtocol,
  // A failed commit restarts its deployment, and a database outage fails the commits of all deployments at once.
  supervise: { strategy: 'one-for-one', intensity: 10_000, periodMs: 10_000, backoff: { minMs: 50, maxMs: 2_000, jitter: 0.2 } },
  mailbox: { capacity: 65_536 },
  async start(context, args: DeploymentsArgs) {
    const { services } = args;
    const live = new Map<string, DeploymentRef>();
    const owned = new Map(args.owned);
    await startAll([...owned.keys()]);

    async function startAll(partitions: readonly number[]): Promise<void> {
      if (partitions.length > 0) for (const id of await services.retrying(() => services.store.deploymentsIn(partitions))) start(id);
    }

    function epochOf(id: string): number {
      const epoch = owned.get(partitionOf(id));
      if (epoch === undefined) throw new GridError('UNREACHABLE', 'the deployment is moving to another coordinator', { fix: 'try again' });
      return epoch;
    }

    function start(id: string): DeploymentRef {
      const known = live.get(id);
      if (known !== undefined) return known;
      const ref = context.spawn({ id, actor: args.deployment, restart: 'transient', args: { ...args, id, epoch: epochOf(id) } });
      live.set(id, ref);
      context.watch(ref, () => void (live.get(id) === ref && live.delete(id)));
      return ref;
    }

    async function stop(ids: readonly string[]): Promise<void> {
      for (const id of ids) live.delete(id);
      await Promise.all(ids.map((id) => context.stopChild(id)));
    }

    return {
      find(wanted) {
        // Throws if another coordinator owns the deployment.
        epochOf(wanted.id);
        return wanted.start ? start(wanted.id) : (live.get(wanted.id) ?? null);
      },
      async gained(epochs) {
        for (const [partition, epoch] of epochs) owned.set(partition, epoch);
        await startAll([...epochs.keys()]);
      },
      async released(partitions) {
        for (const partition of partitions) owned.delete(partition);
        await stop([...live.keys()].filter((id) => !owned.has(partitionOf(id))));
      },
      async reload() {
        await stop([...live.keys()]);
        await startAll([...owned.keys()]);
      },
    };
  },
});
