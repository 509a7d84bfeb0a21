import { randomBytes, randomUUID } from 'node:crypto';
import path from 'node:path';

import { answersActor } from '#actors/audit/answers.actor.ts';
import type { DeploymentsRef } from '#actors/deployment/deployment.protocol.ts';
import type { Audience } from '#actors/feed/feed.actor.ts';
import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import { generationActor } from '#actors/generation/generation.actor.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { revivedGenerationActor } from '#actors/generation/revived-generation.actor.ts';
import { openUsageJournal } from '#actors/generation/usage-journal.ts';
import { historyActor } from '#actors/history/history.actor.ts';
import { ASK } from '#actors/ask-deadlines.ts';
import { createJobService } from '#actors/job/job-service.ts';
import { modelDownloadActor } from '#actors/model-download/model-download.actor.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import { ServerJobs } from '#actors/model-pool/servers/server-jobs.ts';
import { noticeActor } from '#actors/notice/notice.actor.ts';
import { sendNotice } from '#actors/notice/send-notice.ts';
import { auditCoin } from '#actors/quorum/audit-coin.ts';
import { ClockWatch } from '#actors/retention/clock-watch.ts';
import { retentionActor } from '#actors/retention/retention.actor.ts';
import type { Services } from '#actors/services.ts';
import { ReceivedOutputs } from '#actors/services/ownership/received-outputs.ts';
import { statusOf } from '#contract/api/device-status.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import type { Gateway } from '#gateway/gateway.ts';
import { createSystem, type System } from '#runtime/actor/system.ts';
import { sliceHost, type SlicedHost } from '#runtime/cluster/slices.ts';
import { machineNetwork } from '#runtime/net/route.ts';
import { tracingOfProcess } from '#runtime/observe/tracing.ts';
import { diskOf } from '#runtime/os/disk-space.ts';

import { watchDataDisk } from './data-disk.ts';
import { spawnDeployments } from './deployment-host.ts';
import { spawnGrid, type GridRefs } from './grid.ts';
import { guardJobService } from './guard-job-service.ts';
import { dialWebSocket, joinCluster } from './join-cluster.ts';
import { openNodePresence } from './open-presence.ts';
import { openSecrets } from './open-secrets.ts';
import type { Storage } from './open-storage.ts';
import { createRecentCrashes } from './recent-crashes.ts';
import { followReportedEpochs } from './reported-epochs.ts';
import type { Startup } from './startup.ts';
import { pinPeer } from './tls.ts';

/** What the actors need of the gateway. */
export interface GatewayHooks extends Pick<Gateway, 'audience' | 'revive'> {
  /** Where other coordinators reach this one, once it listens. */
  address(): string;
  /** Its reasons for a job's wait include the queue, and what the devices lack. */
  readonly jobs: Pick<JobService, 'why'>;
}

export type Actors = Awaited<ReturnType<typeof startActors>>;

/**
 * Starts the actors, as a node of the cluster that has not joined yet.
 *
 * @param gateway returns undefined until the gateway exists, which needs the actors first. Live updates are discarded until then.
 */
export async function startActors(startup: Startup, storage: Storage, gateway: () => GatewayHooks | undefined) {
  const { coordinatorId, dataFolder, host, log, shutdown } = startup;
  const { membership, tls } = storage;
  const slices = sliceHost(host);
  const { system, crashes } = startSystem(startup, slices);
  const nodes = await openNodePresence(startup.redisUrl, { host, id: coordinatorId });
  shutdown.add('presence of coordinators', () => nodes?.close());
  const joined = joinCluster({
    id: coordinatorId,
    ...(nodes && { isAbsent: (node) => nodes.isAbsent(node) }),
    address: () => gateway()?.address() ?? '',
    host,
    slices,
    system,
    store: membership,
    log,
    jobs: () => grid.jobs,
    deployments: () => deployments,
    dial(peer, onRefused, onFailed) {
      pinPeer(peer, startup.tls, tls);
      return dialWebSocket(peer, onRefused, onFailed);
    },
  });
  const { cluster } = joined;
  const hasPeers = async (): Promise<boolean> => (await membership.nodes()).some(({ id }) => id !== coordinatorId);
  const secrets = await openSecrets({ dataFolder, given: startup.secretsKey, store: storage.services.store, hasPeers, log });
  const clockWatch = new ClockWatch(storage.services, host.clock);
  const services: Services = {
    ...storage.services,
    findModel: (name) => grid.allModels.find(name, ASK),
    secrets,
    bucketHosts: startup.bucketHosts,
    smtp: startup.smtp,
    localAgent: startup.localAgent,
    epochs: cluster.epochs,
    onHigherEpoch: followReportedEpochs(cluster, host.clock, log),
    retentionTime: clockWatch.retentionTime,
    unstoredOutputs: new Map(),
    receivedOutputs: new ReceivedOutputs(),
  };

  const audience: Audience = {
    job: (delta) => gateway()?.audience.job(delta),
    jobChanged: (summary) => gateway()?.audience.jobChanged(summary),
    jobsGone: (ids) => gateway()?.audience.jobsGone(ids),
    device(device) {
      gateway()?.audience.device(device);
      history.deviceStatus({ device: device.id, status: statusOf(device) });
    },
  };
  const grid = spawnGrid(system, {
    services,
    audience,
    revive: (found) => gateway()?.revive(found) ?? null,
    serverJobs: (): ServerJobs =>
      new ServerJobs(services.store, { ...guarded, why: (...args) => (gateway()?.jobs ?? guarded).why(...args) }, grid.allPlacement),
    usageJournal: openUsageJournal(path.join(dataFolder, 'usage'), coordinatorId),
    randomBytes: (length) => randomBytes(length),
    peers: { ...joined, owned: cluster.owned, publish: (name, ref, protocol) => cluster.actors.publish(name, ref, protocol) },
  });
  const jobs = createJobService({ services, jobs: grid.allJobs, placement: grid.allPlacement, feed: grid.allFeed, clock: host.clock });
  const diskFull = watchDataDisk({ dataFolder, hasDatabase: storage.database.kind === 'embedded', hasObjects: startup.s3 === null });
  const guarded = guardJobService(jobs, { host, epochs: cluster.epochs, diskFull });
  const deployments: DeploymentsRef = spawnDeployments(system, { services, jobs: guarded, owned: cluster.owned });
  const { history, ...background } = spawnBackground(startup, system, services, grid, clockWatch);
  const generations = spawnGenerations(startup, system, services, grid);
  const sender = { services, network: machineNetwork, gridUrl: () => startup.publicUrl ?? gateway()?.address() ?? '' };
  const notices = { store: services.store, log, send: sendNotice.bind(null, sender) };
  services.presence.onDue((due) => void grid.devices.due(due));
  return {
    services,
    cluster,
    grid,
    jobs,
    deployments,
    diskFull,
    /** Call it once the gateway listens, because the URLs in notifications contain its address. */
    startNotices: () => system.spawn({ id: 'notices', actor: noticeActor, restart: 'permanent', args: notices }),
    forGateway: { ...background, ...generations, actors: system, recentCrashes: crashes.list },
  };
}

function startSystem({ log, shutdown, onFailed }: Startup, slices: SlicedHost) {
  const tracing = tracingOfProcess();
  if (tracing !== undefined) shutdown.add('tracing', () => tracing.close());
  const crashes = createRecentCrashes();
  const system = createSystem({
    name: 'coordinator',
    host: slices.host,
    ...(tracing && { tracing }),
    onCrash(crash) {
      log.error({ ...crash }, 'actor crashed');
      crashes.add(crash);
    },
    onGaveUp: onFailed,
    // Shorter delays are normal while other programs use the machine.
    onSlow: (report) => log[report.ms < 1_000 ? 'info' : 'warn']({ ...report }, 'an actor blocked the event loop'),
    onDeadLetter: (letter) => log.debug({ ...letter }, 'dead letter'),
  });
  shutdown.add('actors', () => system.shutdown());
  return { system, crashes };
}

/** The actors that download models, delete old data and record history. */
function spawnBackground(startup: Startup, system: System, services: Services, grid: GridRefs, clockWatch: ClockWatch) {
  const { allModels, allFeed, allPlacement, devices } = grid;
  const { coordinatorId, dataFolder, host, log } = startup;
  const modelDownloads = system.spawn({
    // A released name: `corpgrid actors` addresses the actor by it.
    id: 'hub',
    actor: modelDownloadActor,
    restart: 'permanent',
    args: {
      services,
      host,
      folder: path.join(dataFolder, 'downloads'),
      freeBytes: async () => (await diskOf(dataFolder)).free,
      hubUrl: startup.modelHubUrl,
      hubToken: startup.modelHubToken,
      converter: startup.modelConverter,
      randomId: randomUUID,
      models: () => allModels,
    },
  });
  const retention = system.spawn({
    // A released name: `corpgrid actors` addresses the actor by it.
    id: 'keeper',
    actor: retentionActor,
    restart: 'permanent',
    args: { services, clockWatch, holder: coordinatorId, keepMs: startup.keepMs, keepEventsMs: startup.keepEventsMs, feed: allFeed },
  });
  const history = system.spawn({
    id: 'history',
    actor: historyActor,
    restart: 'permanent',
    args: { store: services.store, log, placement: allPlacement, devices, stagger: Math.random(), retentionTime: clockWatch.retentionTime },
  });
  return { modelDownloads, retention, history };
}

/** The actor that audits completions, and the functions that start a generation or take one over. */
function spawnGenerations({ coordinatorId, auditShare }: Startup, system: System, services: Services, { usageLog, models }: GridRefs) {
  const spawnGeneration = (args: Omit<GenerationArgs, 'services' | 'usageLog' | 'attemptId'>): GenerationRef =>
    system.spawn({
      id: `generation-${args.generation}`,
      actor: generationActor,
      restart: 'temporary',
      args: { ...args, services, usageLog, coordinator: coordinatorId, attemptId: randomUUID },
    });
  const answers = system.spawn({
    id: 'answers',
    actor: answersActor,
    restart: 'permanent',
    args: {
      services,
      auditShare: auditShare,
      coin: auditCoin,
      randomId: randomUUID,
      // An auditor's own generation gets no receipt.
      generate: (args) => spawnGeneration({ ...args, answers: null }),
    },
  });
  const generate: GatewayArgs['generate'] = (args) => spawnGeneration({ ...args, answers });
  const revive: GatewayArgs['revive'] = (args) =>
    system.spawn({
      actor: revivedGenerationActor,
      restart: 'temporary',
      args: { ...args, services, usageLog, answers, localModels: models, coordinator: coordinatorId, attemptId: randomUUID },
    });
  return { answers, generate, revive };
}
