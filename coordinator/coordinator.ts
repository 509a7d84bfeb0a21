import { randomBytes, randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import path from 'node:path';

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { answersActor } from '#actors/audit/answers.actor.ts';
import { createDeviceService } from '#actors/device/device-service.ts';
import type { Audience } from '#actors/feed/feed.actor.ts';
import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import { generationActor } from '#actors/generation/generation.actor.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { Revive } from '#actors/generation/revive.ts';
import { revivedGenerationActor } from '#actors/generation/revived-generation.actor.ts';
import { openUsageJournal } from '#actors/generation/usage-journal.ts';
import { historyActor } from '#actors/history/history.actor.ts';
import { createJobService } from '#actors/job/job-service.ts';
import { freeBytesOf } from '#actors/model-download/disk-space.ts';
import type { ModelConverter } from '#actors/model-download/model-converter.ts';
import { modelDownloadActor } from '#actors/model-download/model-download.actor.ts';
import { auditCoin } from '#actors/quorum/audit-coin.ts';
import { withSameOwnerNotes } from '#actors/quorum/same-owner.ts';
import { retentionActor } from '#actors/retention/retention.actor.ts';
import type { Services } from '#actors/services.ts';
import { statusOf } from '#contract/api/device-status.ts';
import { MODEL_LIMIT } from '#contract/primitives.ts';
import type { OidcSettings } from '#gateway/access/oidc-settings.ts';
import { createGateway } from '#gateway/gateway.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { CLUSTER_TIMEOUT_MS, connectionName, createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { sliceHost } from '#runtime/cluster/slices.ts';
import { createLedger } from '#runtime/database/ledger.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { realHost } from '#runtime/host.ts';
import { shareKey } from '#runtime/identity/keys.ts';
import { isExposed, listenUrl } from '#runtime/listen-url.ts';
import type { S3Settings } from '#runtime/objects/s3-settings.ts';
import type { Log } from '#runtime/observe/log.ts';
import { tracingOfProcess } from '#runtime/observe/tracing.ts';
import type { Change, Outcome } from '#store/changes.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { trackStore } from '#store/tracked-store.ts';

import { watchDataDisk } from './data-disk.ts';
import { spawnGrid } from './grid.ts';
import { guardJobService } from './guard-job-service.ts';
import { WaitMonitor, withWaits } from './job-waits/wait-monitor.ts';
import { dialWebSocket, joinCluster } from './join-cluster.ts';
import { notShared } from './not-shared.ts';
import { openObjects } from './open-objects.ts';
import { openNodePresence, openPresence } from './open-presence.ts';
import { openSecrets } from './open-secrets.ts';
import { createOperator, type Operator } from './operator.ts';
import { DATABASE_TRIES, createRetrying } from './outage-retry.ts';
import { checkSharedObjects } from './shared-objects.ts';
import { openTls, pinPeer, type OpenedTls, type TlsOption } from './tls.ts';
import { createRecentCrashes } from './recent-crashes.ts';

export interface CoordinatorOptions {
  readonly dataFolder: string;
  /** Where other coordinators reach this one; undefined: where it listens. */
  readonly advertise?: string | undefined;
  /** Undefined: the embedded PostgreSQL in the data folder. */
  readonly databaseUrl: string | undefined;
  /** Undefined: presence in this process. Several coordinators need one Redis. */
  readonly redisUrl: string | undefined;
  /** Where `hf:` model files come from; undefined: huggingface.co. */
  readonly modelHubUrl: string | undefined;
  /** The access token for that hub. */
  readonly modelHubToken?: string | undefined;
  readonly modelConverter: ModelConverter;
  /** The share of completions that another device recomputes, from 0 to 1; undefined for the default. */
  readonly auditShare?: number | undefined;
  /** How long finished work is kept; undefined: for ever. */
  readonly keepMs?: number | undefined;
  /** Null: objects as files in the data folder. Several coordinators need one S3. */
  readonly s3: S3Settings | null;
  readonly listen: string;
  readonly port: number;
  /** Undefined: plain HTTP. */
  readonly tls?: TlsOption | undefined;
  readonly oidc?: OidcSettings | undefined;
  /** Comma-separated keys that encrypt secrets; undefined: a key file in the data folder. */
  readonly secretsKey?: string | undefined;
  /** How long the audit log keeps an entry; undefined: a year. */
  readonly keepEventsMs?: number | undefined;
  readonly uiFolder: string;
  /** Other origins whose pages may call the OpenAI API from a browser; undefined for none. */
  readonly allowedOrigins?: readonly string[];
  /** How long the Responses API keeps responses in memory for clients that refer to them; undefined to keep none. */
  readonly keepAnswersMs?: number | undefined;
  readonly version: string;
  readonly log: Log;
  /** Called once if the actors fail permanently. The caller should exit the process, so that its service manager restarts it. */
  readonly onFailed: (error: unknown) => void;
}

export interface Coordinator {
  readonly port: number;
  /** Ed25519 public key of the grid, hex: what receipts and agents are checked against. */
  readonly gridKey: string;
  /** The first admin key, made when there was none; shown once. */
  readonly firstKey: string | null;
  /** Undefined: plain HTTP. */
  readonly tls: Pick<OpenedTls, 'pin' | 'isSelfSigned' | 'certFile'> | undefined;
  readonly operator: Operator;
  readonly database: 'embedded' | 'given';
  /** A one-use enrolment token for a machine that is started together with the coordinator, is trusted like it, and builds environments. */
  enrolmentToken(name: string): Promise<string>;
  stop(): Promise<void>;
}

const LEDGER_BATCH = 500;
const LEDGER_DELAY_MS = 10;
const UNENCRYPTED =
  'listening beyond loopback without TLS: API keys, inputs and results cross the network unencrypted. Start with --tls auto, unless a TLS proxy is in front';

/** The composition root of the control plane: the only place that knows every module. */
export async function startCoordinator(options: CoordinatorOptions): Promise<Coordinator> {
  const { log, dataFolder } = options;
  const host = realHost();
  const coordinatorId = randomUUID();
  const slices = sliceHost(host);
  let address = '';
  const stops: { readonly part: string; readonly end: () => Promise<void> | void }[] = [];

  /** Stops what was started, in reverse order. A failure does not keep the other parts from stopping. */
  async function stop(): Promise<void> {
    for (const { part, end } of stops.splice(0).reverse()) {
      try {
        await end();
        log.debug({ part }, 'stopped');
      } catch (error) {
        log.error({ part, error }, 'a part of the coordinator did not stop cleanly');
      }
    }
  }

  try {
    const database = await openDatabase({ dataFolder, url: options.databaseUrl, writable: true, log });
    stops.push({ part: 'database', end: () => database.close() });
    const applicationName = connectionName(coordinatorId);
    const { url } = database;
    const orm = await openOrm({ url, entities, migrations, log, applicationName, onLost: (callback) => database.onLost(callback) });
    stops.push({ part: 'orm', end: () => orm.close() });
    await migrate(orm, { log, host });
    const { store, idle } = trackStore(createPostgresStore(orm));
    stops.push({ part: 'store', end: idle });
    // All coordinators share one grid key, which agents and receipts rely on.
    let seed: Uint8Array = new Uint8Array();
    const key = await shareKey(path.join(dataFolder, 'keys'), 'grid', async (offered) => (seed = await store.gridKeySeed(offered)));
    const tls = await openTls(options, seed, host.clock.wall());
    // A separate connection pool, so that a lease renewal never waits behind other queries.
    const leases = await openOrm({
      url,
      entities: [],
      migrations: [],
      log,
      applicationName,
      poolSize: 2,
      timeoutMs: CLUSTER_TIMEOUT_MS,
    });
    stops.push({ part: 'lease connections', end: () => leases.close() });
    const membership = trackStore(createPostgresClusterStore(leases.em.fork().getKysely<unknown>()));
    stops.push({ part: 'leases', end: membership.idle });
    const ledger = createLedger<Change, Outcome>({
      host,
      commit: (batch) => store.commit(batch),
      maxBatch: LEDGER_BATCH,
      maxDelayMs: LEDGER_DELAY_MS,
      attempts: DATABASE_TRIES,
    });
    stops.push({ part: 'ledger', end: () => ledger.close() });
    const {
      objects,
      serve: serveObject,
      close: closeObjects,
    } = await openObjects({ s3: options.s3, dataFolder, store, maxSize: MODEL_LIMIT, clock: host.clock, log });
    stops.push({ part: 'objects', end: closeObjects });
    const presence = await openPresence({ redisUrl: options.redisUrl, store, host, log, coordinator: coordinatorId });
    stops.push({ part: 'presence', end: () => presence.close() });
    const over = new AbortController();
    stops.push({ part: 'database retries', end: () => over.abort() });
    const retrying = createRetrying({ host, log, over: over.signal });

    const tracing = tracingOfProcess();
    if (tracing !== undefined) stops.push({ part: 'tracing', end: () => tracing.close() });
    const crashes = createRecentCrashes();
    const system = createSystem({
      name: 'coordinator',
      host: slices.host,
      ...(tracing && { tracing }),
      onCrash(crash) {
        log.error({ ...crash }, 'actor crashed');
        crashes.add(crash);
      },
      onGaveUp: options.onFailed,
      onSlow: (report) => log.warn({ ...report }, 'an actor blocked the event loop'),
      onDeadLetter: (letter) => log.debug({ ...letter }, 'dead letter'),
    });
    stops.push({ part: 'actors', end: () => system.shutdown() });

    const nodes = await openNodePresence(options.redisUrl, { host, id: coordinatorId });
    stops.push({ part: 'presence of coordinators', end: () => nodes?.close() });
    const joined = joinCluster({
      id: coordinatorId,
      ...(nodes && { isAbsent: (node) => nodes.isAbsent(node) }),
      address: () => address,
      host,
      slices,
      system,
      store: membership.store,
      log,
      jobs: () => grid.jobs,
      dial(peer, onRefused) {
        pinPeer(peer, options.tls, tls);
        return dialWebSocket(peer, onRefused);
      },
    });
    const { cluster } = joined;
    const hasPeers = async (): Promise<boolean> => (await membership.store.nodes()).some(({ id }) => id !== coordinatorId);
    const secrets = await openSecrets({ dataFolder, given: options.secretsKey, store, hasPeers, log });
    const services: Services = { store, ledger, objects, presence, key, secrets, log, retrying, epochs: cluster.epochs };

    // The gateway starts last, so live updates are discarded until then.
    let feedAudience: Audience = { job: () => {}, jobChanged: () => {}, jobsGone: () => {}, device: () => {} };
    const audience: Audience = {
      job: (delta) => feedAudience.job(delta),
      jobChanged: (summary) => feedAudience.jobChanged(summary),
      jobsGone: (ids) => feedAudience.jobsGone(ids),
      device(device) {
        feedAudience.device(device);
        history.deviceStatus({ device: device.id, status: statusOf(device) });
      },
    };

    let revive: Revive = () => null;
    const grid = spawnGrid(system, {
      services,
      audience,
      revive: (found) => revive(found),
      usageJournal: openUsageJournal(path.join(dataFolder, 'usage'), coordinatorId),
      randomBytes: (length) => randomBytes(length),
      peers: { ...joined, owned: cluster.owned, publish: (name, ref, protocol) => cluster.actors.publish(name, ref, protocol) },
    });
    const { tenants, knownKeys, foundModels, usageLog, jobs, devices, placement, allJobs, allDevices, allModels, allPlacement, allFeed } =
      grid;
    const modelDownloads = system.spawn({
      // A released name: `corpgrid actors` addresses the actor by it.
      id: 'hub',
      actor: modelDownloadActor,
      restart: 'permanent',
      args: {
        services,
        host,
        folder: path.join(dataFolder, 'downloads'),
        freeBytes: () => freeBytesOf(dataFolder),
        hubUrl: options.modelHubUrl,
        hubToken: options.modelHubToken,
        converter: options.modelConverter,
        randomId: randomUUID,
        models: () => allModels,
      },
    });
    const retention = system.spawn({
      // A released name: `corpgrid actors` addresses the actor by it.
      id: 'keeper',
      actor: retentionActor,
      restart: 'permanent',
      args: { services, holder: coordinatorId, keepMs: options.keepMs, keepEventsMs: options.keepEventsMs, feed: allFeed },
    });
    const history = system.spawn({
      id: 'history',
      actor: historyActor,
      restart: 'permanent',
      args: { store, log, placement: allPlacement, devices, stagger: Math.random() },
    });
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
        auditShare: options.auditShare,
        coin: auditCoin,
        randomId: randomUUID,
        // An auditor's own generation gets no receipt.
        generate: (args) => spawnGeneration({ ...args, answers: null }),
      },
    });
    presence.onDue((due) => void devices.due(due));

    const jobService = createJobService({ services, jobs: allJobs, placement: allPlacement, feed: allFeed, clock: host.clock });
    const diskFull = watchDataDisk({ dataFolder, hasDatabase: database.kind === 'embedded', hasObjects: options.s3 === null });
    const waits = new WaitMonitor({
      store,
      log,
      host,
      diskFull,
      jobs: jobService,
      placement: allPlacement,
      onChange: (job) => gateway.audience.jobChanged(job),
    });
    stops.push({ part: 'wait monitor', end: () => waits.stop() });
    const gateway = await createGateway({
      services,
      host,
      placement,
      jobs: guardJobService(withSameOwnerNotes(withWaits(jobService, waits), store), { host, epochs: cluster.epochs, diskFull }),
      diskFull,
      devices,
      deviceService: createDeviceService({ store, devices: allDevices, placement: allPlacement, clock: host.clock }),
      tenants,
      knownKeys,
      models: allModels,
      foundModels,
      usageLog,
      modelDownloads,
      retention,
      actors: system,
      recentCrashes: crashes.list,
      answers,
      generate: (args) => spawnGeneration({ ...args, answers }),
      revive: (args) =>
        system.spawn({
          actor: revivedGenerationActor,
          restart: 'temporary',
          args: { ...args, services, usageLog, answers, localModels: grid.models, coordinator: coordinatorId, attemptId: randomUUID },
        }),
      lives: (id) => cluster.answers(id),
      serveObject,
      acceptPeer: (socket) => cluster.accept(socket),
      tls,
      oidc: options.oidc,
      uiFolder: options.uiFolder,
      packagesFolder: path.join(dataFolder, 'packages'),
      allowedOrigins: options.allowedOrigins ?? [],
      keepAnswersMs: options.keepAnswersMs ?? 0,
      version: options.version,
      randomId: randomUUID,
      randomBytes: (length) => randomBytes(length),
    });
    stops.push({ part: 'gateway', end: () => gateway.close() });
    const onBack = (): void => {
      jobs.reload();
      jobService.reload();
    };
    stops.push({ part: 'database watch', end: database.onBack(onBack) });
    feedAudience = waits.observing(gateway.audience);
    revive = gateway.revive;
    waits.start();

    await gateway.listen(options.listen, options.port);
    address = options.advertise ?? listenUrl(options.listen, gateway.port, hostname(), tls === undefined ? 'http' : 'https');
    if (tls === undefined && isExposed(options.listen)) log.warn({ listen: options.listen }, UNENCRYPTED);
    const before = await membership.store.nodes();
    const checkObjects = async (peers: typeof before): Promise<void> => {
      for (const peer of peers) pinPeer(peer.address, options.tls, tls);
      const mark = `coordinator ${coordinatorId}`;
      const silent = await checkSharedObjects({ objects, onDisk: options.s3 === null, others: peers, mark });
      if (silent.length > 0)
        log.warn({ silent }, 'these coordinators do not answer: they need the same S3 (S3_ENDPOINT …) as this one, or correct jobs fail');
    };
    await checkObjects(before);
    stops.push({ part: 'cluster', end: () => cluster.stop() });
    await cluster.start();
    const others = (await membership.store.nodes()).filter(({ id }) => id !== coordinatorId);
    // Of coordinators that started at the same time with different object stores, the one with the lowest id stays.
    await checkObjects(others.filter(({ id }) => id < coordinatorId && before.every((known) => known.id !== id)));
    if (others.length > 0) log.info({ others: others.map((other) => other.address) }, 'joined the grid of these coordinators');
    for (const warning of notShared({ ...options, address, host: hostname() }, others)) log.warn({}, warning);
    // Done last: the key is shown only once, and would be lost if a later step failed.
    const operator = createOperator({ tenants, store, clock: host.clock });
    const firstKey = await operator.createFirstKey();

    return {
      port: gateway.port,
      gridKey: key.publicKey,
      firstKey,
      operator,
      tls: tls && { pin: tls.pin, isSelfSigned: tls.isSelfSigned, certFile: tls.certFile },
      database: database.kind,
      async enrolmentToken(name) {
        const { token } = await tenants.createToken({ name, uses: 1, ttlSeconds: 300, trusted: true, builder: true }, SLOW_ASK);
        return token;
      },
      stop,
    };
  } catch (error) {
    await stop();
    throw error;
  }
}
