import { PoolService } from '#actors/services/pools/pool-service.ts';
import { readAttemptKey } from '#actors/tenant/attempt-key.ts';
import { Credentials } from '#contract/agent/access-order.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { commandsOf, type AttemptSpec } from '#contract/agent/link/commands.ts';
import { ENVIRONMENT_BUILDS } from '#contract/environments/environment-request.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { createRecipient } from '#runtime/identity/encryption.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { SimulatedAgent } from '#tests/support/simulated-agent.ts';
import { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';
import { SimulatedNetwork } from '#tests/support/simulated-network.ts';
import { testVault } from '#tests/support/test-vault.ts';

import { PoolHistory, TENANTS, type Work } from './pools-invariant.ts';
import { Violations } from './world.ts';

export const ADDRESSES = ['grid-1', 'grid-2'];
export const SECRET = 'TOKEN';
/** A device may be disconnected for this long before it learns that it must stop an attempt. */
const STOP_MS = 30_000;

/** Two coordinators and six devices, of which two are trusted and three are builders. Every command and result is checked against the pools. */
export async function poolsGrid(seed: number, durationMs: (random: number, spec: JobSpec | undefined) => number) {
  const host = virtualHost(seed, { isolated: true });
  const random = (length: number): Uint8Array => Uint8Array.from({ length }, () => Math.floor(host.random() * 256));
  const violations = new Violations();
  const database = createMemoryDatabase({ randomBytes: random });
  const { tables } = database;
  const { store } = database.connect();
  const [network, objects, key] = [new SimulatedNetwork(host), memoryObjects(), generateKeyPair(random)];
  const module = objects.keep(buildModule());
  const coordinators = new Map<string, SimulatedCoordinator>();
  const history = new PoolHistory(tables, host.clock);
  const received: { device: string; job: string }[] = [];
  const computed: { device: string; job: string }[] = [];
  /** The kinds of work that devices have received. */
  const kinds = new Set<string>();
  const recipient = createRecipient();
  const capabilities: Partial<Capabilities> = {
    kinds: ['wasm', 'process'],
    memoryBytes: 8e9,
    features: [ENVIRONMENT_BUILDS],
    access: { hosts: [], folders: [], encryptionKey: recipient.publicKey },
  };
  let [lives, jobs] = [0, 0];

  function workOf(job: string): Work {
    const { tenant = '', spec } = tables.jobs.get(job)?.row ?? {};
    // A build stays in the pools of the job that waits for it.
    const asker = [...tables.jobs.values()].find(({ row }) => row.spec.environmentBuild?.job === job)?.row.spec;
    return { tenant, only: (asker ?? spec)?.constraints?.pools, hasSecrets: spec?.secrets !== undefined };
  }

  function check(device: string, { job, shard, checkpoint, framed, process }: AttemptSpec): void {
    const work = workOf(job);
    received.push({ device, job });
    if (!history.allows(device, work))
      violations.add(`${device} got shard ${shard} of ${job} from outside its pools: ${JSON.stringify(work)}`);
    const { spec } = tables.jobs.get(job)?.row ?? {};
    const isFurtherVote = tables.jobs.get(job)?.votes.some(({ index }) => index === shard) === true;
    const isArbiter = isFurtherVote && spec?.trust !== undefined && tables.devices.get(device)?.row.trusted === true;
    const facts = {
      vote: isFurtherVote,
      arbiter: isArbiter,
      checkpoint: checkpoint?.from,
      merge: framed,
      build: spec?.build,
      secrets: spec?.secrets,
    };
    for (const [kind, fact] of Object.entries(facts)) if (fact !== undefined && fact !== false) kinds.add(kind);
    if (spec?.network?.grid !== true) return;
    kinds.add('model key');
    const text = recipient.decrypt(process?.access?.credentials ?? new Uint8Array(), job) ?? '';
    const claims = readAttemptKey(Credentials.parse(JSON.parse(text)).modelKey ?? '', key);
    if (claims?.tenant !== work.tenant || claims.pools?.join() !== work.only?.join())
      violations.add(`the model key of ${job} has other pools`);
  }

  function compute(device: string, { job, shard }: AttemptSpec): Uint8Array {
    computed.push({ device, job });
    if (!history.allows(device, workOf(job), STOP_MS)) violations.add(`${device} finished shard ${shard} of ${job}, which it had to stop`);
    // Some outputs are uploaded.
    return new TextEncoder().encode(`${job} ${shard}`.repeat(shard % 8 === 7 ? 200 : 1));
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
      host, network, random, capabilities, serverKey: key.publicKey, onObeyed() {}, onSettled() {}, onEnd() {},
      address: () => ADDRESSES[n % 2] ?? '',
      attempt: {
        compute: (command) => compute(id, command),
        durationMs: ({ job }) => durationMs(host.random(), tables.jobs.get(job)?.row.spec),
        upload: async (bytes, put) => objects.upload(bytes, put),
      },
      onMessage(_agent, message) {
        for (const command of message.type === 'runs' ? commandsOf(message) : message.type === 'run' ? [message] : []) check(id, command);
      },
    }); // prettier-ignore
  });
  for (const [n, { id, key: own }] of agents.entries()) {
    await store.createEnrolmentToken({
      hash: id,
      name: id,
      uses: 1,
      expiresAt: Infinity,
      createdAt: 0,
      trusted: n % 3 === 0,
      builder: n % 2 === 0,
    });
    await store.enrol(id, { id, name: id, publicKey: own.publicKey }, 1);
  }
  for (const tenant of TENANTS)
    await testVault(store).set({ tenant, name: SECRET, owner: 'admin', updatedAt: 0, updatedBy: 'admin' }, 'a secret value', () => ({
      shared: true,
    }));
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
  function admin(change: (pools: PoolService) => Promise<unknown>): Promise<boolean> {
    return history.change(() =>
      request(({ refs }) => (refs ? change(new PoolService({ store, devices: refs.allDevices, clock: host.clock })) : undefined)),
    );
  }

  async function submit(tenant: string, count: number, changes: Readonly<Record<string, unknown>> = {}): Promise<string> {
    const id = `00000000-0000-4000-8000-${String(jobs++).padStart(12, '0')}`;
    const limits = { memoryMiB: 1, timeoutSeconds: 600, outputMiB: 1 };
    const program = changes['run'] === undefined && { kind: 'wasm', module };
    const spec = JobSpec.parse({ version: 1, name: id, ...program, limits, quorum: changes['trust'] ? undefined : 1, maxFailures: 100, shards: { count }, ...changes }); // prettier-ignore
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

  const ids = agents.map(({ id }) => id);
  const parts = { host, network, tables, violations, coordinators, agents, ids, received, computed, kinds, module, store };
  return { ...parts, startCoordinator, request, admin, submit, stateOf, untilEnded, end };
}
export type PoolsGrid = Awaited<ReturnType<typeof poolsGrid>>;
