import { WebSocket } from 'ws';

import { readCapabilities } from '#agent/capabilities.ts';
import { laneOfReport } from '#contract/agent/agent-lanes.ts';
import { AGENT_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { readToAgent } from '#contract/agent/agent-link-readers.ts';
import { type AgentHello, type Capabilities, type FromAgent, NOTHING_HELD, type ToAgent } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { realHost } from '#runtime/host.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';

import { enrolDevice } from './enrol-device.ts';

const GIB = 1024 ** 3;
const GPU = { name: 'Simulated GPU', backend: 'cuda', memoryBytes: 24 * GIB } as const;
/** With the features of a real agent, so that the coordinator holds as much per session. */
const DESKTOP = readCapabilities({
  version: 'bench',
  slots: 8,
  models: [],
  takesModels: true,
  sequences: 4,
  gpus: [],
  kinds: ['wasm', 'process'],
  sandbox: 'strong',
});
const host = realHost();

/**
 * One process stands for many machines. If all its agents dialled at once, it could not answer any handshake in time. This many fill the
 * coordinator's listen backlog, beyond which the kernel would drop the connections of real machines.
 */
const MAX_HANDSHAKES = 511;
const NO_FREE_HANDSHAKE = new Error('the fleet has too many handshakes in progress');
let handshakes = 0;

export interface IdleAgentOptions {
  readonly url: string;
  readonly token: string;
  readonly index: number;
  readonly heartbeatMs: number;
  /** Called when the coordinator has opened a session for the agent, and when the agent loses its connection. */
  readonly onChange: (isConnected: boolean) => void;
}

/** Every tenth machine has a GPU. */
function capabilitiesOf(index: number): Capabilities {
  const hostname = `machine-${String(index).padStart(5, '0')}`;
  return { ...DESKTOP, hostname, cores: 8, memoryBytes: 32 * GIB, gpus: index % 10 === 0 ? [GPU] : [], site: `site-${index % 8}` };
}

function vitalsOf({ gpus }: Capabilities): Vitals {
  return {
    power: 'mains',
    owner: 'away',
    celsius: 40 + Math.round(Math.random() * 20),
    diskFreeBytes: 100 * GIB + Math.round(Math.random() * GIB),
    gpuUsedBytes: gpus.map(() => Math.round(Math.random() * 4 * GIB)),
  };
}

/**
 * An agent without work: the real link and its reconnection, a key of its own, and heartbeats whose telemetry always differs. It ignores
 * all commands, so the grid must have no jobs that it could be given.
 */
export async function startIdleAgent({ url, token, index, heartbeatMs, onChange }: IdleAgentOptions): Promise<void> {
  const key = generateKeyPair();
  const capabilities = capabilitiesOf(index);
  const { device, gridKey } = await enrolDevice({ url, token, name: capabilities.hostname, key });
  const address = new URL('/agent', url.replace(/^http/, 'ws'));
  const opened = Promise.withResolvers<void>();
  let isConnected = false;
  function setConnected(now: boolean): void {
    if (now !== isConnected) onChange((isConnected = now));
    if (now) opened.resolve();
  }

  let isDialling = false;
  function setDialling(now: boolean): void {
    handshakes += Number(now) - Number(isDialling);
    isDialling = now;
  }

  const link = createLinkClient<ToAgent, FromAgent>({
    host,
    connect() {
      // The link retries after its usual delay.
      if (handshakes >= MAX_HANDSHAKES) throw NO_FREE_HANDSHAKE;
      setDialling(true);
      return wsSocket(new WebSocket(address, { perMessageDeflate: false }));
    },
    onUnreachable: () => setDialling(false),
    peer: device,
    key,
    serverKey: gridKey,
    limits: AGENT_LINK_LIMITS,
    hello: (): AgentHello => ({ capabilities, vitals: vitalsOf(capabilities), held: [], epochs: {}, ...NOTHING_HELD }),
    decode: readToAgent,
    lane: laneOfReport,
    onOpen({ resumed }) {
      setDialling(false);
      setConnected(resumed);
    },
    // A new session's actor begins with this command, after the session is stored.
    onMessage: ({ type }) => void (type === 'drain' && setConnected(true)),
    onSuspended: () => setConnected(false),
    onRefused(reason, final) {
      setDialling(false);
      if (final) opened.reject(new Error(`the grid refuses ${device}: ${reason}`));
    },
  });
  link.rest(true);

  function heartbeat(): void {
    if (!isConnected) return;
    const load = Math.round(Math.random() * 100) / 100;
    const memoryFreeBytes = 16 * GIB + Math.round(Math.random() * GIB);
    link.send({ type: 'beat', load, memoryFreeBytes, running: 0, vitals: vitalsOf(capabilities) });
  }
  // Real machines do not start together.
  setTimeout(() => {
    heartbeat();
    setInterval(heartbeat, heartbeatMs);
  }, Math.random() * heartbeatMs);
  await opened.promise;
}
