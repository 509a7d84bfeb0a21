import { WebSocket } from 'ws';

import { laneOfReport } from '#contract/agent/agent-lanes.ts';
import { readToAgent } from '#contract/agent/agent-link-readers.ts';
import { type AgentHello, type FromAgent, NOTHING_HELD, type ToAgent } from '#contract/agent/agent-link.ts';
import { enrolBytes, type EnrolReply } from '#contract/agent/enrolment.ts';
import { LEVEL } from '#contract/level.ts';
import type { Host } from '#runtime/actor/host.ts';
import { realHost } from '#runtime/host.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { Backlog } from '#runtime/link/backlog.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';

const MEMORY = 2 ** 40;
const HEARTBEAT_MS = 1_000;
const MAX_WAITING = 65_536;

type Generate = Extract<ToAgent, { type: 'generate' }>;
type Compute = Extract<ToAgent, { type: 'compute' }>;
type Ended = Extract<FromAgent, { type: 'generationEnded' }>;
type Tokens = Extract<FromAgent, { type: 'tokens' }>;

/** A generation or task that the grid has requested, and that the script controls. */
export interface Asked {
  readonly message: Generate | Compute;
  /** Its number on this agent, from 1. */
  readonly nth: number;
  /** Signs as this agent. */
  sign(bytes: Uint8Array): string;
  cancelled: boolean;
  /** Emits these texts as the next tokens, one token each. */
  tokens(texts: readonly string[], more?: Partial<Tokens>): void;
  values(values: Pick<Extract<FromAgent, { type: 'values' }>, 'vectors' | 'scores'>): void;
  end(end?: Partial<Ended>): void;
}

/** A device with the real link and a real key whose engine is a function. */
export interface ScriptedAgent {
  readonly device: string;
  readonly asked: readonly Asked[];
  /** Reports that the model has failed, as after an engine crash. */
  fall(): void;
  /** Stops the heartbeats and closes the link. */
  close(): Promise<void>;
}

export interface ScriptedAgentOptions {
  readonly url: string;
  readonly token: string;
  readonly name: string;
  readonly model: string;
  readonly sequences?: number;
  readonly contextSize?: number;
  /** Of the model's file. Default: that of an upstream's model. */
  readonly size?: number;
  /** The hash of the model's file, for tests in which other agents offer the same model. */
  readonly sha256?: string;
  /** The source of time. Default: the real host. */
  readonly host?: Host;
  /** Whether the model can be loaded now; default: always. Undefined: the load never ends. */
  readonly loads?: () => boolean | undefined;
  /** False: `asked` stays empty, so that memory does not grow with the number of requests. */
  readonly remembers?: boolean;
  readonly script: (asked: Asked) => void;
}

/** Enrols with the token and resolves when the link is open. */
export async function startScriptedAgent(options: ScriptedAgentOptions): Promise<ScriptedAgent> {
  const { url, token, name, model, sequences = 64, contextSize = 4_096, sha256 = 'ab'.repeat(32), script } = options;
  const { host = realHost(), loads = () => true, size = 1 } = options;
  const key = generateKeyPair();
  const { publicKey } = key;
  const proof = Buffer.from(key.sign(enrolBytes({ token, publicKey, name }))).toString('hex');
  const response = await fetch(new URL('/api/enrol', url), {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ token, publicKey, name, proof }),
  });
  if (!response.ok) throw new Error(`enrolment refused: ${await response.text()}`);
  const { device, gridKey } = (await response.json()) as EnrolReply;
  const address = new URL('/agent', url);
  address.protocol = 'ws:';
  const opened = Promise.withResolvers<void>();
  const asked: Asked[] = [];
  const open = new Map<string, Asked>();
  let count = 0;

  function hello(): AgentHello {
    return {
      capabilities: {
        agentVersion: 'scripted',
        level: LEVEL,
        hostname: name,
        os: 'linux',
        arch: 'x64',
        cores: 1,
        memoryBytes: MEMORY,
        slots: 0,
        kinds: ['inference'],
        gpus: [],
        models: [{ name: model, sha256, size, contextSize, sequences }],
      },
      vitals: { power: 'mains', owner: 'unwatched', celsius: null, diskFreeBytes: null, gpuUsedBytes: [] },
      held: [],
      epochs: {},
      ...NOTHING_HELD,
    };
  }

  const link = createLinkClient<ToAgent, FromAgent>({
    host,
    connect: () => wsSocket(new WebSocket(address, { perMessageDeflate: false })),
    peer: device,
    key,
    serverKey: gridKey,
    hello,
    decode: readToAgent,
    lane: laneOfReport,
    onRoom: () => backlog.flush(),
    onOpen: () => opened.resolve(),
    onRefused: (reason) => opened.reject(new Error(`the grid refuses the agent: ${reason}`)),
    onMessage(message) {
      if (message.type === 'loadModel') {
        const isLoaded = loads();
        tellState(isLoaded === undefined ? 'loading' : isLoaded ? 'ready' : 'failed');
      }
      if (message.type === 'cancelGeneration') cancel(message.generation);
      if (message.type === 'generate' || message.type === 'compute') begin(message);
    },
  });
  const backlog = new Backlog<FromAgent>({ send: (message) => link.send(message), lane: laneOfReport, maxMessages: MAX_WAITING });
  let nextBeat = host.scheduler.after(HEARTBEAT_MS, beat);

  /** A real agent's engine waits for the link. A script that outruns it would lose output unnoticed. */
  function report(message: FromAgent): void {
    if (backlog.send(message) === 'full') throw new Error(`the script is ${MAX_WAITING} messages ahead of the link`);
  }

  function beat(): void {
    link.send({ type: 'beat', load: 0, memoryFreeBytes: MEMORY, running: 0 });
    nextBeat = host.scheduler.after(HEARTBEAT_MS, beat);
  }

  function tellState(state: 'loading' | 'ready' | 'failed'): void {
    link.send({ type: 'modelState', model, state, memoryBytes: state === 'ready' ? 1 : 0 });
  }

  function cancel(generation: string): void {
    const known = open.get(generation);
    if (known !== undefined) known.cancelled = true;
    known?.end({ outcome: 'cancelled' });
  }

  function begin(message: Generate | Compute): void {
    const { generation } = message;
    let at = message.type === 'generate' ? (message.resume?.tokens.length ?? 0) : 0;
    const one: Asked = {
      message,
      nth: ++count,
      cancelled: false,
      sign: (bytes) => Buffer.from(key.sign(bytes)).toString('hex'),
      tokens(texts, more = {}) {
        if (!open.has(generation)) return;
        const tokens = texts.map((_, index) => at + index);
        report({ type: 'tokens', generation, from: at, tokens, text: texts.join(''), ...more });
        at += texts.length;
      },
      values: (values) => report({ type: 'values', generation, from: 0, ...values }),
      end(end = {}) {
        if (!open.delete(generation)) return;
        const counts = { promptTokens: 5, completionTokens: at };
        report({ type: 'generationEnded', generation, outcome: 'stop', ...counts, retryable: false, ...end });
      },
    };
    open.set(generation, one);
    if (options.remembers !== false) asked.push(one);
    script(one);
  }

  async function close(): Promise<void> {
    nextBeat.cancel();
    await link.close();
  }

  try {
    await opened.promise;
  } catch (error) {
    await close();
    throw error;
  }
  return { device, asked, fall: () => tellState('failed'), close };
}
