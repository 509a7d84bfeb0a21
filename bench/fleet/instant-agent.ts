import { WebSocket } from 'ws';

import { createVoteSigner } from '#agent/attempt/vote-signer.ts';
import { inBatches } from '#agent/link/vote-batches.ts';
import {
  type AgentHello,
  type AttemptSpec,
  type Capabilities,
  commandsOf,
  type FromAgent,
  NOTHING_HELD,
  ToAgent,
  type VoteMessage,
} from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { LEVEL } from '#contract/level.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';

import { enrolDevice } from './enrol-device.ts';

const HEARTBEAT_MS = 1_000;
const MEMORY = 2 ** 40;
const VITALS: Vitals = { power: 'mains', owner: 'unwatched', celsius: null, diskFreeBytes: null, gpuUsedBytes: [] };
const OUTPUT = new TextEncoder().encode('done');
const REF = { sha256: sha256Hex(OUTPUT), size: OUTPUT.length };

/** A device that votes on every command at once, with the real link, a real key and real signatures, but does no work. */
export interface InstantAgent {
  readonly device: string;
  /** Votes that the grid refused, by reason: none, unless something is broken. */
  readonly refused: readonly string[];
  close(): Promise<void>;
}

export interface InstantAgentOptions {
  readonly url: string;
  readonly token: string;
  readonly name: string;
  readonly slots: number;
}

/** Enrols with the token and resolves when the link is open. */
export async function startInstantAgent({ url, token, name, slots }: InstantAgentOptions): Promise<InstantAgent> {
  const key = generateKeyPair();
  const { device, gridKey } = await enrolDevice({ url, token, name, key });
  const address = new URL('/agent', url);
  address.protocol = 'ws:';
  const host = realHost();
  const refused: string[] = [];
  const opened = Promise.withResolvers<void>();
  const made: VoteMessage[] = [];
  const signer = createVoteSigner({
    key,
    slots,
    hasQueue: () => false,
    attemptsOf: () => slots,
    after: (ms, run) => host.scheduler.after(ms, run),
  });

  const link = createLinkClient<ToAgent, FromAgent>({
    host,
    connect: () => wsSocket(new WebSocket(address, { perMessageDeflate: false })),
    peer: device,
    key,
    serverKey: gridKey,
    hello: (): AgentHello => ({ capabilities: capabilitiesOf(name, slots), vitals: VITALS, held: [], epochs: {}, ...NOTHING_HELD }),
    decode: (raw) => ToAgent.parse(raw),
    onOpen: () => opened.resolve(),
    onRefused: (reason) => opened.reject(new Error(`the grid refuses the agent: ${reason}`)),
    onMessage(message) {
      if (message.type === 'run') void vote(message);
      if (message.type === 'runs') for (const command of commandsOf(message)) void vote(command);
      if (message.type === 'voteSettled' && message.outcome === 'refused') refused.push(message.reason ?? '');
    },
  });
  const heartbeats = setInterval(() => link.send({ type: 'beat', load: 0, memoryFreeBytes: MEMORY, running: slots }), HEARTBEAT_MS);

  async function vote({ fence, job, shard, module, inputDigest }: AttemptSpec): Promise<void> {
    const signed = await signer.sign(job, voteBytes({ job, shard, fence, module: module.sha256, inputDigest, output: REF }));
    if (made.push({ type: 'vote', fence, job, shard, output: REF, bytes: OUTPUT, seconds: 0, ...signed }) === 1)
      queueMicrotask(() => {
        for (const { message } of inBatches(made.splice(0))) link.send(message);
      });
  }

  async function close(): Promise<void> {
    clearInterval(heartbeats);
    await link.close();
  }

  try {
    await opened.promise;
  } catch (error) {
    await close();
    throw error;
  }
  return { device, refused, close };
}

function capabilitiesOf(hostname: string, slots: number): Capabilities {
  return {
    agentVersion: 'bench',
    level: LEVEL,
    hostname,
    os: 'linux',
    arch: 'x64',
    cores: 1,
    memoryBytes: MEMORY,
    slots,
    kinds: ['wasm'],
    gpus: [],
    models: [],
  };
}
