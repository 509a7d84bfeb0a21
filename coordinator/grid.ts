import { deviceActor } from '#actors/device/device.actor.ts';
import { devicesRouterActor } from '#actors/device/devices-router.actor.ts';
import { devicesActor } from '#actors/device/devices.actor.ts';
import { DevicesProtocol, type DevicesRef } from '#actors/device/devices.protocol.ts';
import { feedRelayActor } from '#actors/feed/feed-relay.actor.ts';
import { feedActor, type Audience } from '#actors/feed/feed.actor.ts';
import { FeedProtocol, type FeedRef } from '#actors/feed/feed.protocol.ts';
import type { Revive } from '#actors/generation/revive.ts';
import type { UsageJournal } from '#actors/generation/usage-journal.ts';
import { usageActor } from '#actors/generation/usage.actor.ts';
import type { UsageRef } from '#actors/generation/usage.protocol.ts';
import type { GridCluster } from '#actors/grid-cluster.ts';
import { jobActor } from '#actors/job/job.actor.ts';
import { jobRoutes } from '#actors/job/job-routes.ts';
import { jobsActor } from '#actors/job/jobs.actor.ts';
import type { JobRoutes, JobsRef } from '#actors/job/jobs.protocol.ts';
import { FoundModels } from '#actors/model-pool/found-models.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import { ModelsProtocol, type ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import { modelsRouterActor } from '#actors/model-pool/models-router.actor.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import type { ServerJobs } from '#actors/model-pool/servers/server-jobs.ts';
import { gridPlacement } from '#actors/placement/grid-placement.ts';
import type { PlacementState } from '#actors/placement/placement.state.ts';
import { placementActor } from '#actors/placement/placement.actor.ts';
import { type GridPlacement, PlacementProtocol, type PlacementRef } from '#actors/placement/placement.protocol.ts';
import type { WaitTimes } from '#actors/placement/sharing/waits.ts';
import { quorumActor } from '#actors/quorum/quorum.actor.ts';
import { createTrustRegistry } from '#actors/quorum/trust-registry.ts';
import type { Services } from '#actors/services.ts';
import { shardActor } from '#actors/shard/shard.actor.ts';
import { KnownKeys } from '#actors/tenant/known-keys.ts';
import { tenantActor } from '#actors/tenant/tenant.actor.ts';
import type { TenantRef } from '#actors/tenant/tenant.protocol.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { ActorRef } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';

/**
 * The control plane's actors, without the gateway. The coordinator puts the gateway in front of them; the simulation calls them directly.
 */
export interface GridRefs {
  readonly tenants: TenantRef;
  /** Caches that the gateway reads without sending a message. */
  readonly knownKeys: KnownKeys;
  readonly foundModels: FoundModels;
  readonly feed: FeedRef;
  readonly models: ModelsRef;
  readonly usageLog: UsageRef;
  readonly placement: PlacementRef;
  /** The jobs and devices of this coordinator. */
  readonly jobs: JobsRef;
  readonly devices: DevicesRef;
  /** Refs that cover all coordinators; with a single coordinator, these are the local refs. */
  readonly allJobs: JobRoutes;
  readonly allDevices: DevicesRef;
  readonly allModels: ModelsRef;
  readonly allPlacement: GridPlacement;
  readonly allFeed: FeedRef;
}

/** Access to the other coordinators, and a way to publish this one's actors to them. */
export interface GridPeers extends GridCluster {
  /** Partitions of this coordinator. */
  readonly owned: ReadonlyMap<number, number>;
  publish(name: string, ref: ActorRef, protocol: Protocol): void;
}

export interface GridArgs {
  readonly services: Services;
  readonly audience: Audience;
  /** Takes over generations that an earlier coordinator started; undefined to take over none. */
  readonly revive?: Revive;
  readonly randomBytes: (length: number) => Uint8Array;
  /** Undefined: this coordinator is alone, and every partition of the services is its own. */
  readonly peers?: GridPeers;
  /** Undefined: usage that waits for the database is kept in memory only. */
  readonly usageJournal?: UsageJournal;
  /** Undefined: no model server is started. */
  readonly serverJobs?: () => ServerJobs;
  /** The simulation shortens the waits before work makes room. */
  readonly waitTimes?: WaitTimes | undefined;
  /** For the simulation's invariants. */
  readonly onPlacement?: (placement: PlacementState) => void;
}

/** Starts the actors and connects them. This is the only place that wires actor definitions together. */
export function spawnGrid(
  system: System,
  { services, audience, randomBytes, peers, usageJournal, serverJobs, waitTimes, onPlacement, revive = () => null }: GridArgs,
): GridRefs {
  // Placement, jobs and devices refer to each other, so each is reached through a thunk.
  let allJobs: JobRoutes;
  let allDevices: DevicesRef;
  let allModels: ModelsRef;
  const knownKeys = new KnownKeys();
  const foundModels = new FoundModels();
  const tenants = system.spawn({ id: 'tenants', actor: tenantActor, restart: 'permanent', args: { services, knownKeys, randomBytes } });
  const feed = system.spawn({ id: 'feed', actor: feedActor, restart: 'permanent', args: { audience } });
  const usageLog = system.spawn({ id: 'usage', actor: usageActor, restart: 'permanent', args: { services, journal: usageJournal } });
  const models = system.spawn({
    id: 'models',
    actor: modelsActor,
    restart: 'permanent',
    args: { services, pool: modelPoolActor, serverJobs, foundModels, allModels: () => allModels },
  });
  const others = (): ReadonlyMap<string, PlacementRef> => peers?.others('placement', PlacementProtocol) ?? new Map();
  let placementStarts = 0;
  function onStart(state: PlacementState): void {
    onPlacement?.(state);
    // After a crash, placement knows no jobs.
    if (++placementStarts > 1) jobs.reload();
  }
  const placement = system.spawn({
    id: 'placement',
    actor: placementActor,
    restart: 'permanent',
    args: { services, onStart, jobs: () => allJobs, others, waitTimes },
  });
  const relays = peers && spawnRelays(system, peers, { feed, placement });
  const jobs = system.spawn({
    id: 'jobs',
    actor: jobsActor,
    restart: 'permanent',
    args: {
      services,
      placement: relays?.placement ?? placement,
      feed: relays?.feed ?? feed,
      devices: () => allDevices,
      created: (job) => void allJobs.created(job),
      createRegistry: createTrustRegistry,
      job: jobActor,
      quorum: quorumActor,
      shard: shardActor,
      owned: peers?.owned,
    },
  });
  const devices = system.spawn({
    id: 'devices',
    actor: devicesActor,
    restart: 'permanent',
    args: {
      services,
      device: deviceActor,
      jobs: () => allJobs,
      placement: () => placement,
      models: () => models,
      feed: relays?.feed ?? feed,
      revive,
    },
  });
  allJobs = jobs;
  allDevices = devices;
  allModels = models;
  if (peers !== undefined) {
    peers.publish('devices', devices, DevicesProtocol);
    peers.publish('models', models, ModelsProtocol);
    allModels = system.spawn({
      id: 'models-router',
      actor: modelsRouterActor,
      restart: 'permanent',
      args: { cluster: peers, local: models, foundModels },
    });
    allJobs = jobRoutes(peers);
    allDevices = system.spawn({
      id: 'devices-router',
      actor: devicesRouterActor,
      restart: 'permanent',
      args: { cluster: peers, local: devices },
    });
  }
  const allPlacement = relays?.placement ?? placement;
  const allFeed = relays?.feed ?? feed;
  return {
    tenants,
    knownKeys,
    foundModels,
    feed,
    models,
    usageLog,
    placement,
    jobs,
    devices,
    allJobs,
    allDevices,
    allModels,
    allPlacement,
    allFeed,
  };
}

/** The relays send the messages of jobs and devices to the feed and the placement of every coordinator. */
function spawnRelays(
  system: System,
  cluster: GridPeers,
  { feed, placement }: Pick<GridRefs, 'feed' | 'placement'>,
): { readonly feed: FeedRef; readonly placement: GridPlacement } {
  cluster.publish('feed', feed, FeedProtocol);
  cluster.publish('placement', placement, PlacementProtocol);
  return {
    feed: system.spawn({ id: 'feed-relay', actor: feedRelayActor, restart: 'permanent', args: { cluster, local: feed } }),
    placement: gridPlacement(cluster, placement),
  };
}
