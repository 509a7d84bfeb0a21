import type { RunCommand } from '#contract/agent/agent-link.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { fenceText } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createTrace } from '#runtime/simulation/trace.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryDatabase } from '#store/memory/memory-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { SimulatedAgent } from '#tests/support/simulated-agent.ts';
import { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';
import { SimulatedNetwork } from '#tests/support/simulated-network.ts';

import { GridPromises } from './grid-invariants.ts';
import { VotePromises } from './grid-votes.ts';
import { Violations, type Outcome, type World } from './world.ts';

/** Many machines, little work and no faults. */
export interface Calm {
  readonly devices: number;
  readonly minutes: number;
  /** One job per minute, with this many shards. */
  readonly shards: number;
  /** Votes that each of them needs. */
  readonly quorum: number;
}

const HOUR: Calm = { devices: 100, minutes: 60, shards: 5, quorum: 2 };

/** One hour of an office's workload. */
export const hourWorld: World = (seed) => playCalm(seed, HOUR);

const ADDRESS = 'grid-1';
const MINUTE_MS = 60_000;
/** The maximum time that a shard computes. */
const COMPUTES_MS = 1_000;

/**
 * One coordinator and its devices, with the real actors and links, for the given duration. It shows the cost of a nearly idle grid:
 * heartbeats, pings and database polls.
 */
export async function playCalm(seed: number, { devices, minutes, shards, quorum }: Calm): Promise<Outcome> {
  const host = virtualHost(seed, { isolated: true });
  const random = (length: number): Uint8Array => Uint8Array.from({ length }, () => Math.floor(host.random() * 256));
  const violations = new Violations();
  const trace = createTrace(() => host.clock.now());
  const database = createMemoryDatabase({ randomBytes: random });
  const network = new SimulatedNetwork(host);
  const objects = memoryObjects();
  const module = objects.keep(buildModule());
  const key = generateKeyPair(random);
  const outputOf = (job: string, shard: number): Uint8Array => new TextEncoder().encode(`the result of shard ${shard} of ${job}`);
  const promises = new GridPromises(violations, database, {
    lies: false,
    quota: null,
    right: (job, index) => sha256Hex(outputOf(job, index)),
  });
  const votes = new VotePromises(violations, database, () => host.clock.now());
  const coordinator = new SimulatedCoordinator(ADDRESS, ADDRESS, {
    host,
    network,
    database,
    databaseClock: host.clock,
    objects,
    presence: null,
    key,
    random,
    paceOf: () => (moment, what) => {
      if (moment !== 'answer') return undefined;
      promises.committed(ADDRESS, what);
      promises.leased(ADDRESS, host.clock.wall());
      return undefined;
    },
    onCrash: (_one, { path, error }) => violations.add(`${path} crashed: ${String(error)}`),
    onEnd: (system) => promises.balanced(system),
  });
  const agents = Array.from({ length: devices }, (_, n) => {
    const id = `dev-${String(n).padStart(10, '0')}`;
    return new SimulatedAgent(id, generateKeyPair(random), {
      host,
      network,
      random,
      serverKey: key.publicKey,
      address: () => ADDRESS,
      attempt: {
        compute: ({ job, shard }: RunCommand) => outputOf(job, shard),
        durationMs: () => host.random() * COMPUTES_MS,
        upload: () => Promise.reject(new Error('this scenario has no large objects')),
      },
      onObeyed(agent, command) {
        trace.note(`${agent.id} obeys ${fenceText(command.fence)}`);
        promises.obeyed(agent.id, command);
      },
      onSettled: (agent, vote) => votes.acknowledged(agent.id, vote),
      onRecalled: (agent) => violations.add(`${agent.id} was asked for a vote again, though nothing was lost`),
      onEnd: (system) => promises.balanced(system),
    });
  });

  const { store } = database.connect();
  for (const { id, key: own } of agents) {
    await store.createEnrolmentToken({ hash: id, name: id, uses: 1, expiresAt: Infinity, createdAt: 0 });
    await store.enrol(id, { id, name: id, publicKey: own.publicKey }, 1);
  }
  void coordinator.boot().catch((error: unknown) => violations.add(`the coordinator does not start: ${String(error)}`));
  for (const agent of agents) host.scheduler.after(host.random() * MINUTE_MS, () => agent.start());

  const start = host.clock.now();
  const spec: JobSpec = {
    version: 1,
    name: 'calm',
    kind: 'wasm',
    module,
    args: ['{shard}'],
    shards: { count: shards },
    limits: { memoryMiB: 1, timeoutSeconds: 30, outputMiB: 1 },
    quorum,
    maxFailures: 100,
    priority: 0,
  };
  for (let minute = 0; minute < minutes && !violations.any; minute++) {
    await host.advance(MINUTE_MS);
    for (const { row } of database.tables.jobs.values())
      if (row.state !== 'done') violations.add(`job ${row.id} is ${row.state} after a minute`);
    if (minute === minutes - 1) break;
    const id = `00000000-0000-4000-8000-${String(minute).padStart(12, '0')}`;
    coordinator.jobService
      ?.submit({ id, spec }, { tenant: 'default', name: 'client', role: 'submitter' })
      .catch((error: unknown) => violations.add(`a job was refused: ${String(error)}`));
  }
  promises.end();
  votes.end();
  for (const { id, disk } of agents)
    if (disk.votes.size > 0) violations.add(`${id} still waits for the acknowledgement of ${disk.votes.size} votes`);
  const present = [...database.tables.devices.values()].filter(({ row }) => row.state === 'present').length;
  if (present !== devices) violations.add(`${present} of ${devices} devices are present at the end`);
  const virtualMs = host.clock.now() - start;
  for (const agent of agents) agent.crash(true);
  coordinator.crash(true);
  await host.settle();
  return {
    hash: trace.hash,
    steps: network.delivered,
    virtualMs,
    violations: violations.list,
    recent: trace.recent,
  };
}
