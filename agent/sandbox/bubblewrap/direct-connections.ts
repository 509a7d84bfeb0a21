import { spawn } from 'node:child_process';
import { createSocket, type BindOptions } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';

import { messageOf } from '#runtime/errors.ts';

import type { SandboxProxy, TreeOptions } from '../process-tree.ts';
import type { HostAddresses } from './host-addresses.ts';
import { pipeOf } from './launch.ts';

/** The text of a script that runs in a sandbox's network namespace. */
export function networkScript(name: string): string {
  return ['network-namespace.pl', name].map((file) => readFileSync(new URL(file, import.meta.url), 'utf8')).join('');
}

const SCRIPT = networkScript('direct-connections.pl');
const DELIVERY_SECONDS = 10;

/** The connections that the programs of one sandbox make without the proxy's protocol. They end in the agent, which passes them to the proxy. */
export class DirectConnections {
  readonly #addresses: HostAddresses;
  readonly #listeners: { close(): void }[] = [];
  readonly #sockets = new Set<Socket>();
  /** One for each connection whose bytes have not all been passed on. */
  readonly #deliveries = new Set<Promise<unknown>>();
  #proxy: SandboxProxy | undefined;
  #problem: string | undefined;

  constructor(addresses: HostAddresses) {
    this.#addresses = addresses;
  }

  /** Prepares the network namespace of the process `pid`, whose loopback must be up. After a failure the proxy's own port still works. */
  async open([perl = '', ...args]: readonly string[], arch: string, pid: number): Promise<void> {
    try {
      const env = { PLAN: [arch, pid, ...this.#addresses.steps].join(' ') };
      const child = spawn(perl, args, { env, stdio: ['pipe', 'ignore', 'pipe', 'ipc'] });
      child.on('message', (kind, handle) => (kind === 'net' ? this.#listen(handle) : this.#serveDns(handle)));
      if (child.pid === undefined) await once(child, 'spawn');
      pipeOf(child, 0)
        .on('error', () => undefined)
        .end(SCRIPT);
      const [[code], stderr] = await Promise.all([once(child, 'close'), text(pipeOf(child, 2))]);
      if (code !== 0) this.#problem = stderr.trim();
    } catch (error) {
      this.#problem = messageOf(error);
    }
  }

  /** Hands new connections to the proxy, or refuses them. Destroys the earlier ones. */
  serve(proxy: SandboxProxy | undefined): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#proxy = proxy;
    if (this.#problem === undefined) return;
    proxy?.note(`on this machine only programs that use HTTPS_PROXY reach the job's hosts (${this.#problem}): see docs/jobs/job-access.md`);
  }

  /** A program may write and exit before its connection has reached the host. This delivers those bytes, as the kernel would. */
  async finish(scheduler: TreeOptions['scheduler']): Promise<void> {
    const late = Promise.withResolvers<'late'>();
    const timer = scheduler.after(DELIVERY_SECONDS * 1000, () => late.resolve('late'));
    let outcome: unknown;
    do {
      outcome = await Promise.race([Promise.all(this.#deliveries), late.promise]);
      // A whole iteration of the event loop, which accepts a connection that is still queued.
      await setImmediate().then(() => setImmediate());
    } while (outcome !== 'late' && this.#deliveries.size > 0);
    timer.cancel();
    if (outcome === 'late') this.#proxy?.note(`a host did not take the command's last bytes within ${DELIVERY_SECONDS} s of its end`);
    this.serve(undefined);
  }

  close(): void {
    this.serve(undefined);
    for (const listener of this.#listeners.splice(0)) listener.close();
  }

  #listen(handle: unknown): void {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
      if (this.#proxy === undefined) return void socket.destroy();
      const closed = new Promise((resolve) => socket.once('close', resolve)).then(() => this.#sockets.delete(socket));
      const target = this.#addresses.targetOf(socket.localAddress ?? '', socket.localPort ?? 0);
      const delivery: Promise<unknown> = Promise.race([this.#proxy.acceptDirect(socket, target), closed]).then(() =>
        this.#deliveries.delete(delivery),
      );
      this.#sockets.add(socket);
      this.#deliveries.add(delivery);
    });
    this.#listeners.push(server.on('error', () => undefined).listen(handle));
  }

  #serveDns(handle: unknown): void {
    const socket = createSocket('udp4', (query, { address, port }) => {
      const response = this.#addresses.answer(query);
      if (response !== null && port !== 0) socket.send(response, port, address);
    });
    this.#listeners.push(socket.on('error', () => undefined).bind(handle as BindOptions));
  }
}
