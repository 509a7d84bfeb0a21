import { PoolService } from '#actors/pools/pool-service.ts';
import { commandsOf, type AttemptSpec } from '#contract/agent/link/commands.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryDatabase } from '#store/memory/memory-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { SimulatedAgent } from '#tests/support/simulated-agent.ts';
import { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';
import { SimulatedNetwork } from '#tests/support/simulated-network.ts';

import { Violations } from './world.ts';

export const POOLS = ['a', 'b', 'c'];
export const TENANTS = ['finance', 'sales', 'lab'];
export const ADDRESSES = ['grid-1', 'grid-2'];
/** A command that was sent before a change may arrive this much later. */
const TRANSIT_MS = 300;
/** A coordinator that has not confirmed a change polls for it. */
const UNCONFIRMED_MS = 6_000;

type Allows = (device: string, tenant: string, only: readonly string[] | undefined) => boolean;

/**
 * Two coordinators and six devices, with the invariant of pools: a command reaches a device only if the stored pools allow that, or did
 * before a change that has not been confirmed yet.
 */
export async function poolsGrid(seed: number, durationMs: (random: number) => number) {
  const host = virtualHost(seed, { isolated: true });
  const random = (length: number): Uint8Array => Uint8Array.from({ length }, () => Math.floor(host.random() * 256));
  const violations = new Violations();
  const database = createMemoryDatabase({ randomBytes: random });
  const { tables } = database;
  const { store } = database.connect();
  const [network, objects, key] = [new SimulatedNetwork(host), memoryObjects(), generateKeyPair(random)];
  const module = objects.keep(buildModule());
  const coordinators = new Map<string, SimulatedCoordinator>();
  const former: { readonly allows: Allows; until: number }[] = [];
  const received: { device: string; job: string }[] = [];
  const computed: { device: string; job: string }[] = [];
  let [lives, jobs] = [0, 0];

  /** The rule of docs/pools.md on a copy of the tables, written without the product's function. */
  function stored(): Allows {
    const [admitted, bound] = [new Map(tables.pools), new Map(tables.poolBindings)];
    const members = new Map(Array.from(tables.devices, ([id, { row }]) => [id, row.pools ?? []]));
    return (device, tenant, only) => {
      const limits = [bound.get(tenant), only].filter((limit) => limit !== undefined);
      const own = members.get(device) ?? [];
      const open = own.filter((pool) => [tenant, '*'].some((name) => admitted.get(pool)?.includes(name)));
      return own.length === 0 ? limits.length === 0 : open.some((pool) => limits.every((limit) => limit.includes(pool)));
    };
  }

  function check(device: string, { job, shard }: AttemptSpec): void {
    const { tenant = '', spec } = tables.jobs.get(job)?.row ?? {};
    const states = [stored(), ...former.flatMap(({ allows, until }) => (host.clock.now() <= until ? allows : []))];
    received.push({ device, job });
    if (!states.some((allows) => allows(device, tenant, spec?.constraints?.pools)))
      violations.add(`${device} got shard ${shard} of ${job} of the tenant ${tenant} from outside its pools`);
  }

  function startCoordinator(address: string): void {
    const coordinator = new SimulatedCoordinator(`${address}.${++lives}`, address, {
      host, network, database, databaseClock: host.clock, objects, presence: null, key, random, paceOf: () => () => undefined, onEnd() {},
      onCrash: (_one, { path, error }) => void (/StaleEpoch/.test(String(error)) || violations.add(`${path} crashed: ${String(error)}`)),
    }); // prettier-ignore
    coordinators.set(address, coordinator);
    void coordinator.boot().catch(() => {});
  }

  const agents = Array.from({ length: 6 }, (_, n) => {
    const id = `dev-${String(n).padStart(10, '0')}`;
    return new SimulatedAgent(id, generateKeyPair(random), {
      host, network, random, serverKey: key.publicKey, onObeyed() {}, onSettled() {}, onEnd() {},
      address: () => ADDRESSES[n % 2] ?? '',
      attempt: {
        compute: ({ job, shard }) => (computed.push({ device: id, job }), new TextEncoder().encode(`${job} ${shard}`)),
        durationMs: () => durationMs(host.random()),
        upload: async (bytes, put) => objects.upload(bytes, put),
      },
      onMessage(_agent, message) {
        for (const command of message.type === 'runs' ? commandsOf(message) : message.type === 'run' ? [message] : []) check(id, command);
      },
    }); // prettier-ignore
  });
  for (const [n, { id, key: own }] of agents.entries()) {
    await store.createEnrolmentToken({ hash: id, name: id, uses: 1, expiresAt: Infinity, createdAt: 0, trusted: n % 3 === 0 });
    await store.enrol(id, { id, name: id, publicKey: own.publicKey }, 1);
  }
  for (const address of ADDRESSES) startCoordinator(address);
  for (const agent of agents) agent.start();
  await host.advance(3_000);

  /** Advances the time until a request to a living coordinator has ended. */
  async function request<T>(work: (coordinator: SimulatedCoordinator) => Promise<T> | undefined): Promise<T> {
    const living = [...coordinators.values()].filter(({ process }) => process.state !== 'dead');
    const coordinator = living[Math.floor(host.random() * living.length)];
    const { promise, resolve } = Promise.withResolvers<T>();
    let isOver = false;
    void promise.finally(() => (isOver = true)).catch(() => {});
    coordinator?.process.enter(() => resolve(work(coordinator) ?? Promise.reject(new Error('the coordinator is starting'))));
    for (let ms = 0; ms < 30_000; ms += 10) {
      if (isOver) return promise;
      await host.advance(10);
    }
    throw new Error('the request has not ended');
  }

  /** Returns whether the change was confirmed. */
  async function admin(change: (pools: PoolService) => Promise<unknown>): Promise<boolean> {
    const before = { allows: stored(), until: Infinity };
    former.push(before);
    const changing = request(({ refs }) =>
      refs ? change(new PoolService({ store, devices: refs.allDevices, clock: host.clock })) : undefined,
    );
    const isConfirmed = await changing.then(
      () => true,
      () => false,
    );
    before.until = host.clock.now() + (isConfirmed ? TRANSIT_MS : UNCONFIRMED_MS);
    return isConfirmed;
  }

  async function submit(tenant: string, count: number, changes: Partial<JobSpec> = {}): Promise<string> {
    const id = `00000000-0000-4000-8000-${String(jobs++).padStart(12, '0')}`;
    const limits = { memoryMiB: 1, timeoutSeconds: 600, outputMiB: 1 };
    const spec: JobSpec = { version: 1, name: id, kind: 'wasm', module, args: [], limits, quorum: 1, maxFailures: 100, priority: 0, shards: { count }, ...changes }; // prettier-ignore
    await request(({ jobService }) => jobService?.submit({ id, spec }, { tenant, name: 'client', role: 'submitter' }));
    return id;
  }

  const stateOf = (job: string): string | undefined => tables.jobs.get(job)?.row.state;
  async function untilEnded(ids: readonly string[]): Promise<void> {
    const isOpen = (job: string): boolean => stateOf(job) !== 'done' && stateOf(job) !== 'failed';
    for (let ms = 0; ms < 240_000 && ids.some(isOpen); ms += 200) await host.advance(200);
  }

  async function end(): Promise<void> {
    for (const agent of agents) agent.crash(true);
    for (const coordinator of coordinators.values()) coordinator.crash(true);
    await host.settle();
  }

  const chance = seededRandom(seed ^ 0x9001);
  const ids = agents.map(({ id }) => id);
  const parts = { host, network, tables, violations, coordinators, agents, ids, received, computed, chance };
  return { ...parts, startCoordinator, request, admin, submit, stateOf, untilEnded, end };
}
export type PoolsGrid = Awaited<ReturnType<typeof poolsGrid>>;
