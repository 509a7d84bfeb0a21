/**
 * Many devices in one process, for `leases`. Each has a key and the real link over a WebSocket, and its attempts run until they are told to
 * finish. Times are fractional milliseconds since 1970, so that they are comparable between processes.
 */
import { WebSocket } from 'ws';

import { AGENT_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { type AttemptSpec, commandsOf, type FromAgent, NOTHING_HELD, ToAgent } from '#contract/agent/agent-link.ts';
import { LEVEL } from '#contract/level.ts';
import { fenceText } from '#contract/primitives.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient, type LinkClient } from '#runtime/link/client.ts';
import type { SocketLike } from '#runtime/link/socket.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';

import { enrolDevice } from './enrol-device.ts';

/** The fault of a device's connection: closed permanently, silent permanently, or closed once. */
export type Fault = 'lost' | 'silent' | 'blip';

export type Order =
  | { readonly order: 'cut'; readonly agents: readonly number[]; readonly fault: Fault }
  /** Finishes all running attempts now, and later ones at once. */
  | { readonly order: 'finish' };

export type LeaseEvent = { readonly agent: number; readonly at: number } & (
  | { readonly event: 'run'; readonly shard: number }
  /** An attempt has ended, with any outcome. */
  | { readonly event: 'over'; readonly shard: number }
  | { readonly event: 'open'; readonly resumed: boolean }
  | { readonly event: 'cut'; readonly fault: Fault }
);

export type Report = { readonly report: 'ready' } | { readonly report: 'events'; readonly events: readonly LeaseEvent[] };

const HEARTBEAT_MS = 1_000;
const REPORT_MS = 20;
const ENROL_AT_ONCE = 16;
const MEMORY = 2 ** 40;
const OUTPUT = new TextEncoder().encode('done');
const REF = { sha256: sha256Hex(OUTPUT), size: OUTPUT.length };

const [, , url = '', token = '', count = '0', slots = '2'] = process.argv;
const host = realHost();
const now = (): number => performance.timeOrigin + performance.now();
let events: LeaseEvent[] = [];
let finishing = false;

interface SimulatedAttempt {
  readonly command: AttemptSpec;
  vote: FromAgent | null;
}

class Agent {
  readonly #number: number;
  readonly #key = generateKeyPair();
  readonly #held = new Map<string, SimulatedAttempt>();
  #socket: SocketLike | undefined;
  #isGone = false;
  #link: LinkClient<FromAgent> | undefined;

  constructor(number: number) {
    this.#number = number;
  }

  async start(): Promise<void> {
    const name = `lease-${this.#number}`;
    const { device, gridKey } = await enrolDevice({ url, token, name, key: this.#key });
    const opened = Promise.withResolvers<void>();
    this.#link = createLinkClient<ToAgent, FromAgent>({
      host,
      connect: () => this.#connect(),
      peer: device,
      key: this.#key,
      serverKey: gridKey,
      limits: AGENT_LINK_LIMITS,
      hello: () => ({
        capabilities: {
          agentVersion: 'bench',
          level: LEVEL,
          hostname: name,
          os: 'linux',
          arch: 'x64',
          cores: 1,
          memoryBytes: MEMORY,
          slots: Number(slots),
          kinds: ['wasm'],
          gpus: [],
          models: [],
        },
        vitals: { power: 'mains', owner: 'unwatched', celsius: null, diskFreeBytes: null, gpuUsedBytes: [] },
        held: [...this.#held.values()].map(({ command }) => command.fence),
        epochs: {},
        ...NOTHING_HELD,
      }),
      decode: (raw) => ToAgent.parse(raw),
      onOpen: ({ resumed }) => {
        opened.resolve();
        events.push({ event: 'open', agent: this.#number, resumed, at: now() });
        // A new session does not know the votes that were sent in the previous one.
        if (!resumed) for (const { vote } of this.#held.values()) if (vote !== null) this.#send(vote);
      },
      onMessage: (message) => this.#receive(message),
    });
    const offset = Math.random() * HEARTBEAT_MS;
    setTimeout(() => setInterval(() => this.#heartbeat(), HEARTBEAT_MS), offset);
    await opened.promise;
  }

  #heartbeat(): void {
    this.#send({ type: 'beat', load: 0, memoryFreeBytes: MEMORY, running: this.#held.size });
  }

  #send(message: FromAgent): void {
    this.#link?.send(message);
  }

  #connect(): SocketLike {
    if (this.#isGone) throw new Error('the connection is cut');
    const address = new URL('/agent', url);
    address.protocol = 'ws:';
    const socket = wsSocket(new WebSocket(address, { perMessageDeflate: false }));
    this.#socket = socket;
    return {
      send: (data) => {
        if (!this.#isGone) socket.send(data);
      },
      close: (code, reason) => socket.close(code, reason),
      abort: () => socket.abort?.(),
      onMessage: (callback) =>
        socket.onMessage((data) => {
          if (!this.#isGone) callback(data);
        }),
      onClose: (callback) => socket.onClose(callback),
      get bufferedBytes() {
        return socket.bufferedBytes;
      },
    };
  }

  #receive(message: ToAgent): void {
    if (message.type === 'run') this.#hold(message);
    if (message.type === 'runs') for (const command of commandsOf(message)) this.#hold(command);
    if (message.type === 'stop' || message.type === 'voteSettled') this.#release(message.fence);
    if (message.type === 'votesAccepted') for (const fence of message.fences) this.#release(fence);
  }

  #hold(command: AttemptSpec): void {
    events.push({ event: 'run', agent: this.#number, shard: command.shard, at: now() });
    this.#held.set(fenceText(command.fence), { command, vote: null });
    if (finishing) this.finish();
  }

  #release(fence: AttemptSpec['fence']): void {
    const held = this.#held.get(fenceText(fence));
    this.#held.delete(fenceText(fence));
    if (held !== undefined) events.push({ event: 'over', agent: this.#number, shard: held.command.shard, at: now() });
  }

  finish(): void {
    for (const held of this.#held.values()) {
      if (held.vote !== null) continue;
      const { fence, job, shard, module, inputDigest } = held.command;
      const signature = hex(this.#key.sign(voteBytes({ job, shard, fence, module: module.sha256, inputDigest, output: REF })));
      held.vote = { type: 'vote', fence, job, shard, output: REF, bytes: OUTPUT, seconds: 0, signature };
      this.#send(held.vote);
    }
  }

  cut(fault: Fault): void {
    events.push({ event: 'cut', agent: this.#number, fault, at: now() });
    this.#isGone = fault !== 'blip';
    // A silent connection stays open, but carries nothing.
    if (fault !== 'silent') this.#socket?.abort?.();
  }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

function tell(report: Report): void {
  process.send?.(report);
}

setInterval(() => {
  if (events.length > 0) tell({ report: 'events', events });
  events = [];
}, REPORT_MS);

const agents = Array.from({ length: Number(count) }, (_, number) => new Agent(number));

process.on('message', (order: Order) => {
  if (order.order === 'cut') for (const number of order.agents) agents[number]?.cut(order.fault);
  if (order.order === 'finish') {
    finishing = true;
    for (const agent of agents) agent.finish();
  }
});
process.on('disconnect', () => process.exit(0));

for (let n = 0; n < agents.length; n += ENROL_AT_ONCE) await Promise.all(agents.slice(n, n + ENROL_AT_ONCE).map((agent) => agent.start()));
tell({ report: 'ready' });
