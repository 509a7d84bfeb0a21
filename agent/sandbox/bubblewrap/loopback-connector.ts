import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { Socket } from 'node:net';

import { oneAtATime } from '#runtime/one-at-a-time.ts';

import { networkScript } from './direct-connections.ts';

const SCRIPT = networkScript('loopback-connector.pl');

/**
 * Opens connections to the loopback of one sandbox. Their sockets belong to its network namespace, and the program takes no part in making
 * them. So nothing that it does can direct one elsewhere.
 */
export class LoopbackConnector {
  readonly #child: ChildProcess;
  readonly #ended = new AbortController();
  readonly #inOrder = oneAtATime();

  /** `pid` is a process of the sandbox. */
  constructor([perl = '', ...args]: readonly string[], arch: string, pid: number) {
    const env = { SCRIPT, PLAN: `${arch} ${pid}` };
    this.#child = spawn(perl, [...args, '-e', 'eval $ENV{SCRIPT} or die $@'], {
      env,
      cwd: '/',
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    for (const event of ['error', 'exit']) this.#child.on(event, () => this.#ended.abort());
  }

  get hasEnded(): boolean {
    return this.#ended.signal.aborted;
  }

  /** Resolves to null if nothing listens on the port, or this connector has ended. */
  connect(port: number): Promise<Socket | null> {
    return this.#inOrder(async () => {
      this.#child.send(port);
      const [, socket]: unknown[] = await once(this.#child, 'message', { signal: this.#ended.signal });
      return socket instanceof Socket ? Object.assign(socket, { allowHalfOpen: true }) : null;
    }).catch(() => null);
  }

  close(): void {
    this.#child.kill();
  }
}
