import { randomBytes, randomUUID } from 'node:crypto';
import path from 'node:path';

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { DeploymentService } from '#actors/deployment/deployment-service.ts';
import { createDeviceService } from '#actors/device/device-service.ts';
import { PoolService } from '#actors/services/pools/pool-service.ts';
import { withEnvironmentNotes } from '#actors/job/evidence/environment-notes.ts';
import { withSameOwnerNotes } from '#actors/quorum/same-owner.ts';
import { schedulesActor } from '#actors/schedule/schedules.actor.ts';
import type { Maintenance } from '#contract/api/upkeep/maintenance.ts';
import { waitingShards } from '#coordinator/demand/waiting-work.ts';
import { JobOwners } from '#gateway/access/job-owners.ts';
import { createGateway } from '#gateway/gateway.ts';
import { notePlainDevice } from '#store/postgres/devices/plain-devices.ts';

import { certificateActor } from './certificate.actor.ts';
import { watchUnstoredOutputs } from './data-disk.ts';
import { wakerActor } from './demand/waker.actor.ts';
import { deploymentRoutes } from './deployment-host.ts';
import { guardJobService } from './guard-job-service.ts';
import { guardStorage } from './guard-storage.ts';
import { currentUsage } from './current-usage.ts';
import { WaitMonitor, withWaits } from '../actors/waits/wait-monitor.ts';
import type { Storage } from './open-storage.ts';
import type { Actors } from './start-actors.ts';
import type { Startup } from './startup.ts';
import { explainingRefusals } from './demand/explain-refusals.ts';
import { PoolDemand } from './demand/pool-demand.ts';

/** Creates the gateway, the services behind its routes, and the actors that depend on them. The gateway does not listen yet. */
export async function openGateway(
  startup: Startup,
  { database, orm, serveObject, tls, renewCertificate }: Storage,
  actors: Actors,
  maintenance: () => Promise<Maintenance>,
) {
  const { dataFolder, host, log, shutdown } = startup;
  const { services, cluster, grid, jobs: stored, diskFull, forGateway } = actors;
  const { store } = services;
  const { allPlacement } = grid;
  const deviceService = createDeviceService({
    store,
    objects: services.objects,
    devices: grid.allDevices,
    placement: allPlacement,
    clock: host.clock,
  });
  const demand = new PoolDemand({ store, placement: allPlacement, models: grid.allModels, clock: host.clock }, deviceService);
  const waits = new WaitMonitor({
    withComingMachines: (wait, job, facts) => demand.explain(wait, waitingShards(job, facts.demand, 1), facts.rules, facts.devices),
    store,
    log,
    host,
    diskFull,
    jobs: stored,
    placement: allPlacement,
    onChange: (job) => gateway.audience.jobChanged(job),
  });
  shutdown.add('wait monitor', () => waits.stop());
  // Each layer adds one thing: why a job waits, the notes of receipts, and the admission of new jobs.
  const guards = { host, epochs: cluster.epochs, diskFull, lacksRoom: watchUnstoredOutputs(dataFolder, services, host.clock) };
  const noted = withEnvironmentNotes(withSameOwnerNotes(withWaits(stored, waits), store), store);
  const jobs = guardJobService(guardStorage(noted, services, host.clock), guards);
  const gateway = await createGateway({
    ...forGateway,
    services,
    host,
    placement: grid.placement,
    jobs,
    diskFull,
    maintenance,
    deployments: new DeploymentService(services, deploymentRoutes(cluster), host.clock),
    devices: grid.devices,
    deviceService,
    demand,
    currentUsage: async (tenant) =>
      currentUsage((await allPlacement.jobUsage(undefined, SLOW_ASK)).values(), waits.waiting(), tenant, host.clock.wall()),
    generate: explainingRefusals(forGateway.generate, demand, store, host),
    pools: new PoolService({ store, devices: grid.allDevices, clock: host.clock }),
    tenants: grid.tenants,
    knownKeys: grid.knownKeys,
    jobOwners: new JobOwners(store, host.clock),
    models: grid.allModels,
    foundModels: grid.foundModels,
    usageLog: grid.usageLog,
    lives: (id) => cluster.answers(id),
    cluster,
    serveObject,
    acceptPeer: (socket) => cluster.accept(socket),
    tls,
    onPlainDevice: (id) => void notePlainDevice(orm, id).catch((error: unknown) => log.warn({ error, id }, 'a device was not updated')),
    publicUrl: startup.publicUrl,
    oidc: startup.oidc,
    uiFolder: startup.uiFolder,
    packagesFolder: path.join(dataFolder, 'packages'),
    scratchFolder: dataFolder,
    trustedProxies: startup.trustedProxies,
    allowedOrigins: startup.allowedOrigins ?? [],
    keepAnswersMs: startup.keepAnswersMs ?? 0,
    version: startup.version,
    randomId: randomUUID,
    randomBytes: (length) => randomBytes(length),
  });
  shutdown.add('gateway', () => gateway.close());
  const reload = (): void => {
    grid.jobs.reload();
    stored.reload();
    actors.deployments.reload();
  };
  shutdown.add('database watch', database.onBack(reload));
  waits.start();
  const isServing = (): boolean => cluster.standby === null && cluster.epochs.size > 0;
  const scheduling = { store, jobs, log, isServing, retentionTime: services.retentionTime };
  forGateway.actors.spawn({ id: 'schedules', actor: schedulesActor, restart: 'permanent', args: scheduling });
  // The owner of partition 0 is the leader, because a partition has only one owner.
  const waking = { store, log, devices: grid.allDevices, waiting: demand.waiting, isLeader: () => isServing() && cluster.owned.has(0) };
  forGateway.actors.spawn({ id: 'waker', actor: wakerActor, restart: 'permanent', args: waking });
  if (renewCertificate !== undefined)
    forGateway.actors.spawn({ id: 'certificate', actor: certificateActor, restart: 'permanent', args: { renewCertificate, gateway, log } });
  return { gateway, audience: waits.observing(gateway.audience), jobs };
}
