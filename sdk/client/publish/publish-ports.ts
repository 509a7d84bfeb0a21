import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

import { isOver } from '#contract/api/job-status.ts';
import type { ExecStarted } from '#contract/exec/exec.ts';
import { GridError, messageOf, statusOf } from '#runtime/errors.ts';
import { ATTEMPT_ENDED, MAX_FRAME_BYTES, TUNNEL_PATH } from '#runtime/tunnel/frames.ts';
import { MAX_CONNECTIONS, TunnelEnd } from '#runtime/tunnel/tunnel-end.ts';

import type { GridClient } from '../grid-client.ts';
import { LocalPorts } from './local-ports.ts';
import type { PortMapping } from './port-mapping.ts';

const PING_MS = 5_000;
const SILENT_MS = 30_000;
/** Each try is an entry in the audit log, so the pauses between them double up to this length. */
const MAX_PAUSE_MS = 15_000;
const FIRST_PAUSE_MS = 250;

export interface PublishOptions {
  /** Default: the first one that is running. */
  readonly shard?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called for the first tunnel, and for each later one. */
  readonly onConnected?: ((shard: Omit<ExecStarted, 'session'>) => void) | undefined;
  /** Gets a sentence when the tunnel is lost, or refuses a connection. */
  readonly onProblem?: ((text: string) => void) | undefined;
}

export interface PublishedPorts {
  /** Each `port` of the shard is at 127.0.0.1:`local`. */
  readonly ports: LocalPorts['ports'];
  /** Resolves when the shard has ended, or after `close`. Rejects if the grid no longer allows the connection. */
  readonly ended: Promise<void>;
  close(): Promise<void>;
}

/** Resolves when the ports are connected. @throws GridError CONFLICT if the job ends before that */
export async function publishPorts(
  client: GridClient,
  job: string,
  mappings: readonly PortMapping[],
  options: PublishOptions = {},
): Promise<PublishedPorts> {
  const local = await LocalPorts.listen(mappings);
  const stop = new AbortController();
  let resolveConnected: () => void;
  const connected = new Promise<void>((resolve) => (resolveConnected = resolve));
  const ended = servePorts(client, job, local, {
    ...options,
    signal: AbortSignal.any([stop.signal, options.signal ?? []].flat()),
    onConnected(shard) {
      options.onConnected?.(shard);
      resolveConnected();
    },
  });
  await Promise.race([connected, ended]);
  options.signal?.throwIfAborted();
  function close(): Promise<void> {
    stop.abort();
    return ended.catch(() => undefined);
  }
  return { ports: local.ports, ended, close };
}

/**
 * Keeps local ports connected to a shard until it has ended or `signal` aborts, and then closes them. It waits while the shard does not run,
 * and through outages of any length. Open connections are reset when their tunnel is lost.
 */
export async function servePorts(client: GridClient, job: string, local: LocalPorts, options: PublishOptions): Promise<void> {
  const { signal = new AbortController().signal } = options;
  const ports = local.ports.map(({ port }) => port);
  let { shard } = options;
  let last: ExecStarted | undefined;
  let lastProblem: string | undefined;
  let pauseMs = FIRST_PAUSE_MS;

  function onProblem(text: string): void {
    if (text !== lastProblem) options.onProblem?.(text);
    lastProblem = text;
  }

  function onOpen({ session, ...started }: ExecStarted): void {
    last = { session, ...started };
    shard = started.shard;
    lastProblem = undefined;
    pauseMs = FIRST_PAUSE_MS;
    options.onConnected?.(started);
  }

  /** Resolves to whether the shard has ended. */
  async function serveOnce(): Promise<boolean> {
    const summary = await client.job(job);
    if (isOver(summary) || (shard !== undefined && (await hasEnded(client, job, shard)))) {
      if (last !== undefined) return true;
      throw new GridError('CONFLICT', 'the shard has ended, so it has no ports', { fix: `see \`corpgrid logs ${job}\`` });
    }
    if (summary.counts.leased + summary.counts.voting === 0) {
      pauseMs = Math.min(pauseMs, 1_000);
      return false;
    }
    const started = await client.startPublish(job, { ports, shard });
    const closed = runTunnel(client, started.session, local, { signal, onProblem, onOpen: () => onOpen(started) });
    if (!started.runsAgain) return closed.then(() => false);
    // This job discards and repeats each attempt that a user connects to, so reconnecting automatically would keep it from ending.
    if ((await closed.catch(() => undefined)) === ATTEMPT_ENDED) return true;
    throw new GridError('CONFLICT', 'the tunnel was lost, and this job discards every attempt that is entered', { fix: 'connect again' });
  }

  function afterFailure(error: unknown): false {
    // A shard that does not run now may run later.
    const isTransient = statusOf(error) >= 429 || (error instanceof GridError && error.code === 'CONFLICT' && error.path === 'shard');
    if (!isTransient && !signal.aborted) throw error;
    if (last !== undefined || pauseMs === MAX_PAUSE_MS) onProblem(`waiting to connect: ${messageOf(error)}`);
    return false;
  }

  try {
    while (!signal.aborted && !(await serveOnce().catch(afterFailure))) {
      await sleep(pauseMs, undefined, { signal }).catch(() => undefined);
      pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS);
    }
  } finally {
    local.close();
  }
}

async function hasEnded(client: GridClient, job: string, shard: number): Promise<boolean> {
  const [report] = await client.shardReports(job, shard, 1, { saved: false });
  return report !== undefined && (report.output !== null || report.state === 'failed');
}

interface TunnelEvents {
  readonly signal: AbortSignal;
  readonly onOpen: () => void;
  readonly onProblem: (text: string) => void;
}

/** Resolves to the WebSocket's close code when the tunnel has closed. */
async function runTunnel(
  client: GridClient,
  session: string,
  local: LocalPorts,
  { signal, onOpen, onProblem }: TunnelEvents,
): Promise<unknown> {
  // WebSocket masking protects proxies that can read the bytes. Under TLS, it would only cost CPU time.
  const mask = client.url.startsWith('https:') && { generateMask: (key: Buffer) => void key.fill(0) };
  const ws = await client.openSocket(TUNNEL_PATH + session, { ...mask, maxPayload: MAX_FRAME_BYTES, handshakeTimeout: SILENT_MS });
  const tunnel = new TunnelEnd({
    send: (frame) => ws.send(frame),
    onProblem: (problem, port) =>
      onProblem(
        problem === 'refused'
          ? `nothing listens on port ${port} in the shard; its program may still be starting`
          : `a connection to port ${port} was reset: more than ${MAX_CONNECTIONS} are open, or too many have stopped reading`,
      ),
  });
  const silence = setTimeout(() => ws.terminate(), SILENT_MS);
  const pings = setInterval(() => void (ws.readyState === ws.OPEN && tunnel.ping()), PING_MS);
  ws.on('error', () => undefined).on('message', (frame: Buffer) => {
    silence.refresh();
    tunnel.receive(frame);
    if (tunnel.isClosed) ws.terminate();
  });
  try {
    await once(ws, 'open', { signal });
    local.use(tunnel);
    onOpen();
    return (await once(ws, 'close', { signal }).catch(() => []))[0];
  } catch (cause) {
    throw new GridError('UNREACHABLE', `the tunnel's WebSocket did not open (${messageOf(cause)})`, { cause });
  } finally {
    clearTimeout(silence);
    clearInterval(pings);
    tunnel.close();
    ws.terminate();
  }
}
