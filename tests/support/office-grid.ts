import { bufferLink } from '#actors/device/buffered-link.ts';
import { laneOfCommand } from '#contract/agent/agent-lanes.ts';
import { GRID_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { readFromAgent } from '#contract/agent/agent-link-readers.ts';
import { AgentHello, type AttemptSpec, type Capabilities, type FromAgent, type ToAgent } from '#contract/agent/agent-link.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createLinkServer } from '#runtime/link/server.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

import type { ProgramFailure } from './simulated-attempt.ts';
import { type AgentWorld, SimulatedAgent } from './simulated-agent.ts';
import { simulatedGrid } from './simulated-grid.ts';
import { SimulatedNetwork } from './simulated-network.ts';
import { virtualProcess } from './virtual-process.ts';

const ADDRESS = 'grid';

export interface OfficeMachine extends Partial<Pick<AgentWorld, 'onObeyed' | 'onMessage'>> {
  /** It takes this many times as long as a shard's time says. */
  readonly slowness?: number;
  readonly isServer?: boolean;
  readonly trusted?: boolean;
  /** The source of a temporary device. */
  readonly temporary?: string;
  readonly pools?: readonly string[];
  readonly capabilities?: Partial<Capabilities>;
  readonly memoryMiB?: (command: AttemptSpec) => number;
  readonly allocatesWithinMs?: number;
  /** Default: the right output. */
  readonly answer?: (command: AttemptSpec) => Uint8Array | ProgramFailure | undefined;
}

export const rightOutput = (shard: number): Uint8Array => new TextEncoder().encode(`the result of shard ${shard}`);

/**
 * The real actors of one coordinator and of its agents, with their links, in virtual time. Only the programs, the network and the store are
 * simulated. `periodMs` stretches heartbeats, polls and the timeouts that depend on them, so that weeks pass in seconds.
 */
export async function officeGrid(seed: number, periodMs?: number) {
  const host = Object.assign(virtualHost(seed, { isolated: true }), { minPeriodMs: periodMs });
  const random = (length: number): Uint8Array => Uint8Array.from({ length }, () => Math.floor(host.random() * 256));
  const crashes: unknown[] = [];
  const system = createSystem({ name: ADDRESS, host, onCrash: ({ error }) => void crashes.push(error) });
  const grid = await simulatedGrid({ host, system });
  const { store, services, refs } = grid;
  const network = new SimulatedNetwork(host);
  const linkLimits = periodMs === undefined ? {} : { pingAfterMs: 3 * periodMs, restAfterMs: 3 * periodMs, deadAfterMs: 5 * periodMs };
  const renew = services.presence.set.bind(services.presence);
  if (periodMs !== undefined) Object.assign(services.presence, { set: (id: string, token: string) => renew(id, token, 5 * periodMs) });
  const link = createLinkServer<FromAgent, ToAgent>({
    host,
    key: grid.key,
    decode: readFromAgent,
    lane: laneOfCommand,
    limits: { ...GRID_LINK_LIMITS, ...linkLimits },
    authenticate: async (peer) => ({ publicKey: (await store.findDevice(peer))?.publicKey ?? '' }),
    entropy: random,
    onSession: (session, hello) => void refs.devices.opened({ session: bufferLink(session), hello: AgentHello.parse(hello) }),
  });
  network.listen(ADDRESS, virtualProcess(host, ADDRESS), (socket) => link.accept(socket));

  const shardTimes = new Map<string, (shard: number) => number>();
  let machines = 0;

  /** Starts an agent with one slot, whose user is away. */
  async function add({
    slowness = 1,
    isServer = false,
    trusted = false,
    temporary,
    pools,
    capabilities,
    answer,
    memoryMiB,
    allocatesWithinMs,
    ...observers
  }: OfficeMachine = {}) {
    const [id, key] = [`dev-${String(machines++).padStart(10, '0')}`, generateKeyPair(random)];
    await store.createEnrolmentToken({
      hash: id,
      name: id,
      uses: 1,
      expiresAt: Infinity,
      createdAt: 0,
      temporary,
      pools,
      ...(trusted && { trusted }),
    });
    await store.enrol(id, { id, name: id, publicKey: key.publicKey }, host.clock.wall());
    const agent = new SimulatedAgent(id, key, {
      host,
      network,
      random,
      linkLimits,
      serverKey: grid.key.publicKey,
      address: () => ADDRESS,
      capabilities: { slots: 1, memoryBytes: 2 ** 34, ...capabilities },
      attempt: {
        compute: (command) => answer?.(command) ?? rightOutput(command.shard),
        durationMs: ({ job, shard }) => slowness * (shardTimes.get(job)?.(shard) ?? 0),
        memoryMiB,
        allocatesWithinMs,
        upload: () => Promise.reject(new Error('an office has no large objects')),
      },
      onObeyed() {},
      onSettled() {},
      onEnd() {},
      ...observers,
    });
    agent.senses({ owner: isServer ? 'unwatched' : 'away' });
    agent.start();
    await host.advance(50);
    return agent;
  }

  /** Returns the job's id. */
  async function submit(
    shards: number,
    ms: number | ((shard: number) => number),
    changes: Partial<JobSpec> = {},
    tenant = 'default',
    person?: string,
  ) {
    const id = `00000000-0000-4000-8000-${String(shardTimes.size).padStart(12, '0')}`;
    shardTimes.set(id, typeof ms === 'number' ? () => ms : ms);
    const limits = { memoryMiB: 64, timeoutSeconds: 86_400, outputMiB: 1 };
    await grid.submit(id, shards, 1, { changes: { limits, maxFailures: 1, ...changes }, tenant, person });
    return id;
  }

  /** @throws what an actor of the coordinator has crashed with */
  async function pass(ms: number): Promise<void> {
    await host.advance(ms);
    if (crashes.length > 0) throw crashes.shift();
  }

  /** Waits for the job's end, and returns its time since the submission. */
  async function finish(job: string, stepMs: number): Promise<number> {
    for (let steps = 0; steps < 2_000; steps++) {
      const row = await store.findJob(job);
      if (row?.finishedAt != null) return row.finishedAt - row.submittedAt;
      await pass(stepMs);
    }
    throw new Error(`job ${job} does not end`);
  }

  return { ...grid, system, host, network, add, submit, pass, finish };
}
export type OfficeGrid = Awaited<ReturnType<typeof officeGrid>>;
