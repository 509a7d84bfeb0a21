import { readFile } from 'node:fs/promises';
import path from 'node:path';

import type { Audience } from '#actors/feed/feed.actor.ts';
import { ASK } from '#actors/ask-deadlines.ts';
import { createJobService } from '#actors/job/job-service.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { Submission } from '#contract/jobs/job-spec.ts';
import type { Trust } from '#contract/jobs/spec/trust.ts';
import { spawnGrid, type GridRefs } from '#coordinator/grid.ts';
import { createRetrying } from '#coordinator/outage-retry.ts';
import { pause } from '#runtime/actor/pause.ts';
import type { ClusterStore } from '#runtime/cluster/cluster-store.ts';
import { createCommitQueue } from '#runtime/database/commit-queue.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import { createInProcessPresence } from '#runtime/presence/in-process-presence.ts';
import type { Change, Outcome } from '#store/changes.ts';
import type { Store } from '#store/store.ts';
import { takePartitions, withCluster } from '#tests/support/take-partitions.ts';

import type { Stage } from './actors.ts';
import { memoryObjects } from './memory-objects.ts';
import { createMemoryDatabase } from './memory-store/memory-store.ts';
import type { Tables } from './memory-store/tables.ts';
import { type OwnCapabilities, SimulatedDevice, type Answer } from './simulated-device.ts';
import { testVault } from './test-vault.ts';

/** The module is never run here, but submission validates it. */
const MODULE = path.resolve(import.meta.dirname, '../../examples/word-count/word-count.wasm');

const silent: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => silent };

export interface SimulatedGrid {
  /** Lets a test act as another coordinator. */
  readonly cluster: ClusterStore;
  readonly refs: GridRefs;
  readonly jobService: JobService;
  readonly services: Services;
  readonly store: Store;
  readonly tables: Tables;
  /** The epoch of each partition. This coordinator owns all of them. */
  readonly epochs: ReadonlyMap<number, number>;
  /** Signs manifests. */
  readonly key: KeyPair;
  readonly devices: SimulatedDevice[];
  readonly objects: ReturnType<typeof memoryObjects>;
  /** `owner` is the device's principal, which is otherwise its token. A trusted device's vote decides a shard. */
  addDevice(
    name: string,
    answer: Answer,
    who?: OwnCapabilities & { owner?: string; trusted?: boolean; vitals?: Partial<Vitals> },
  ): Promise<SimulatedDevice>;
  /** Submits a job with `shards` shards and no inputs. */
  submit(
    id: string,
    shards: number,
    quorum: number,
    options?: { merge?: boolean; trust?: Trust; changes?: Partial<Submission['spec']>; tenant?: string; person?: string | undefined },
  ): Promise<void>;
  close(): Promise<void>;
}

/** The real actors on the in-memory store, in virtual time. Devices are simulated at the level of link messages. */
export async function simulatedGrid(
  { host, system }: Pick<Stage, 'host' | 'system'>,
  { commitMs = 0, maxQueued = 10_000, watchers = {} }: { commitMs?: number; maxQueued?: number; watchers?: Partial<Audience> } = {},
): Promise<SimulatedGrid> {
  const random = (length: number): Uint8Array => Uint8Array.from({ length }, () => Math.floor(host.random() * 256));
  const database = createMemoryDatabase({ randomBytes: random });
  const { store, cluster } = withCluster(database.connect());
  const objects = memoryObjects();
  // The checks of presence are stretched with the heartbeats.
  const tickMs = Math.max(50, (host.minPeriodMs ?? 0) / 1_000);
  const presence = createInProcessPresence(host, { tickMs, stallMs: 20 * tickMs });
  const commitQueue = createCommitQueue<Change, Outcome>({
    host,
    maxQueued,
    async commit(batch) {
      if (commitMs > 0) await pause(host, commitMs);
      return store.commit(batch);
    },
  });
  const over = new AbortController();
  const services: Services = {
    secrets: testVault(store),
    store,
    commitQueue,
    objects,
    presence,
    key: generateKeyPair(random),
    findModel: (name) => refs.models.find(name, ASK),
    log: silent,
    retrying: createRetrying({ host, log: silent, over: over.signal }),
    epochs: await takePartitions(cluster, 'simulated'),
  };
  const refs = spawnGrid(system, {
    services,
    audience: { job: () => {}, jobChanged: () => {}, jobsGone: () => {}, device: () => {}, ...watchers },
    randomBytes: random,
  });
  presence.onDue((due) => void refs.devices.due(due));
  const jobService = createJobService({ services, jobs: refs.jobs, placement: refs.placement, feed: refs.feed, clock: host.clock });
  const devices: SimulatedDevice[] = [];
  const module = objects.keep(await readFile(MODULE));
  await host.settle();

  return {
    cluster,
    refs,
    jobService,
    services,
    store,
    tables: database.tables,
    epochs: services.epochs,
    devices,
    objects,
    key: services.key,
    async addDevice(name, answer, { owner, trusted, vitals, ...own } = {}) {
      const key = generateKeyPair(random);
      const hash = `token-${name}`;
      await store.createEnrolmentToken({
        hash,
        name,
        uses: 1,
        expiresAt: host.clock.wall() + 1_000,
        createdAt: host.clock.wall(),
        ...(owner && { owner }),
        ...(trusted && { trusted }),
      });
      const id = `dev-${name.padEnd(10, '0')}`;
      if ((await store.enrol(hash, { id, name, publicKey: key.publicKey }, host.clock.wall())) === null)
        throw new Error(`${id} could not enrol`);
      const device = new SimulatedDevice({ id, key, host, devices: refs.devices, answer, own, vitals });
      devices.push(device);
      device.connect();
      return device;
    },
    async submit(id, shards, quorum, { merge = false, trust, changes = {}, tenant = 'default', person = 'simulation' } = {}) {
      const spec: Submission['spec'] = {
        version: 1,
        name: 'simulated',
        kind: 'wasm',
        ...(changes.run === undefined && { module }),
        args: ['{shard}'],
        shards: { count: shards },
        ...(merge ? { merge: { module, args: ['merge'] } } : {}),
        limits: { memoryMiB: 1, timeoutSeconds: 60, outputMiB: 1 },
        quorum,
        ...(trust === undefined ? {} : { trust }),
        maxFailures: 100,
        priority: 0,
        ...changes,
      };
      await jobService.submit({ id, spec }, { tenant, name: person, role: 'submitter' });
    },
    async close() {
      over.abort();
      presence.close();
      await commitQueue.close();
    },
  };
}
