import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { fenceText } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { type AgentWorld, SimulatedAgent } from '#tests/support/simulated-agent.ts';
import { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';
import { SimulatedNetwork } from '#tests/support/simulated-network.ts';
import { SimulatedPresence } from '#tests/support/simulated-presence.ts';
import { createTrace } from '#tests/support/simulation-trace.ts';

import { GridPromises } from './grid-invariants.ts';
import { VotePromises } from './grid-votes.ts';
import { Violations } from './world.ts';

/** Coordinators and their devices, with the real actors and links, and without faults. The agents are enrolled, but not started. */
export async function calmGrid(
  seed: number,
  devices: number,
  durationMs: (command: AttemptSpec, device: number, random: () => number) => number,
  worldOf: (device: number) => Pick<AgentWorld, 'capabilities' | 'replyTimes'> = () => ({}),
  coordinatorCount = 1,
) {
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
  const presence = coordinatorCount === 1 ? null : new SimulatedPresence(host.clock);
  const addressOf = (n: number): string => `grid-${1 + (n % coordinatorCount)}`;
  const coordinatorAt = (address: string) =>
    new SimulatedCoordinator(address, address, {
      host,
      network,
      database,
      databaseClock: host.clock,
      objects,
      presence,
      key,
      random,
      paceOf: () => (moment, what) => {
        if (moment !== 'answer') return undefined;
        promises.committed(address, what);
        promises.leased(address, host.clock.wall());
        return undefined;
      },
      onCrash: (_one, { path, error }) => violations.add(`${path} crashed: ${String(error)}`),
      onEnd: (system) => promises.balanced(system),
    });
  const coordinator = coordinatorAt(addressOf(0));
  const coordinators = Array.from({ length: coordinatorCount }, (_, n) => (n === 0 ? coordinator : coordinatorAt(addressOf(n))));
  const starts: { device: string; job: string; shard: number; at: number }[] = [];
  const agents = Array.from({ length: devices }, (_, n) => {
    const id = `dev-${String(n).padStart(10, '0')}`;
    return new SimulatedAgent(id, generateKeyPair(random), {
      host,
      network,
      random,
      serverKey: key.publicKey,
      address: () => addressOf(n),
      ...worldOf(n),
      attempt: {
        // A worker returns the beginning of its input.
        compute: ({ job, shard, process, input }: AttemptSpec) =>
          process?.worker === undefined ? outputOf(job, shard) : (input[0]?.bytes?.slice(0, 100) ?? new Uint8Array()),
        durationMs: (command) => durationMs(command, n, () => host.random()),
        upload: () => Promise.reject(new Error('this scenario has no large objects')),
      },
      onObeyed(agent, command) {
        trace.note(`${agent.id} obeys ${fenceText(command.fence)}`);
        promises.obeyed(agent.id, command);
        starts.push({ device: agent.id, job: command.job, shard: command.shard, at: host.clock.now() });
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
  for (const one of coordinators)
    void one.boot().catch((error: unknown) => violations.add(`the coordinator does not start: ${String(error)}`));
  let jobs = 0;

  /** Returns the job's id. */
  function submit(count: number, changes: Partial<JobSpec> = {}, tenant = 'default', person = 'client'): string {
    const id = `00000000-0000-4000-8000-${String(jobs++).padStart(12, '0')}`;
    const limits = { memoryMiB: 1, timeoutSeconds: 30, outputMiB: 1 };
    const usual = {
      version: 1,
      name: 'calm',
      kind: 'wasm',
      module,
      args: ['{shard}'],
      limits,
      quorum: 1,
      maxFailures: 100,
      priority: 0,
    } as const;
    host.scheduler.after(
      0,
      () =>
        void coordinator.jobService
          ?.submit(
            { id, spec: { ...usual, args: [...usual.args], shards: { count }, ...changes } },
            { tenant, name: person, role: 'submitter' },
          )
          .catch((error: unknown) => violations.add(`a job was refused: ${String(error)}`)),
    );
    return id;
  }

  /** Checks the final state, and ends all processes. */
  async function end(): Promise<void> {
    promises.end();
    votes.end();
    for (const { id, disk } of agents)
      if (disk.votes.size > 0) violations.add(`${id} still waits for the acknowledgement of ${disk.votes.size} votes`);
    for (const agent of agents) agent.crash(true);
    for (const one of coordinators) one.crash(true);
    await host.settle();
  }

  return { host, database, store, network, trace, violations, coordinator, agents, starts, submit, end };
}
