import { fork } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';

import type { Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** The interval of a real agent without work. */
const IDLE_HEARTBEAT_MS = 15_000;
const START_TIMEOUT_MS = 600_000;
/** The enrolments with one token wait for each other. */
const TOKENS = 8;

export interface FleetOptions {
  /** At most 10,000. The coordinator and the fleet's process each need as many open files. */
  readonly count: number;
  /** How often each agent reports new telemetry. */
  readonly heartbeatMs?: number;
}

export interface FleetOrder extends Required<FleetOptions> {
  readonly url: string;
  readonly tokens: readonly string[];
}

export interface FleetStatus {
  /** Agents that have a session now. */
  readonly connected: number;
  /** Connections that were lost since the start. */
  readonly disconnects: number;
}

export interface Fleet {
  /** As last reported, which the fleet does every 50 ms. @throws if its process has ended */
  readonly status: () => FleetStatus;
  stop(): Promise<void>;
}

/** Enrols idle agents (idle-agent.ts) in a process of their own, each with its own WebSocket. Resolves when all are connected. */
export async function startFleet(
  { url, client }: Pick<Grid, 'url' | 'client'>,
  { count, heartbeatMs = IDLE_HEARTBEAT_MS }: FleetOptions,
): Promise<Fleet> {
  const createToken = async (): Promise<string> =>
    ((await client.post('/api/tokens', { name: 'simulated fleet', uses: count })) as { token: string }).token;
  const tokens = await Promise.all(Array.from({ length: TOKENS }, createToken));
  // With a young space of the default size, a fleet that reconnects spends a large part of its time on collections.
  const execArgv = ['--min-semi-space-size=64', '--max-semi-space-size=64'];
  const child = fork(path.join(import.meta.dirname, 'fleet-process.ts'), { execArgv, stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  const exited = once(child, 'exit');
  let latest: FleetStatus = { connected: 0, disconnects: 0 };
  child.on('message', (status: FleetStatus) => (latest = status));
  child.send({ url, tokens, count, heartbeatMs } satisfies FleetOrder);

  const fleet: Fleet = {
    status() {
      const end = child.exitCode ?? child.signalCode;
      if (end !== null) throw new Error(`the process of the simulated fleet ended with ${end}`);
      return latest;
    },
    async stop() {
      child.kill();
      await exited;
    },
  };
  try {
    await waitUntil(`${count} simulated agents are connected`, () => fleet.status().connected === count, START_TIMEOUT_MS);
  } catch (error) {
    await fleet.stop();
    throw error;
  }
  return fleet;
}
