import { backoffMs } from '#runtime/actor/backoff.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';

import type { ConnectionAttempt } from './attempt.ts';
import type { Channel } from './channel.ts';
import type { Receiver } from './server-handshake.ts';
import type { LinkLimits } from './limits.ts';
import type { SocketLike } from './socket.ts';

/** Makes connection attempts one after another, with a backoff that only a stable connection resets. */
export class Dialer {
  readonly #host: Host;
  readonly #limits: LinkLimits;
  readonly #start: () => ConnectionAttempt;
  #attempt: ConnectionAttempt | undefined;
  #retry: Cancellable | undefined;
  #failures = 0;
  #refusals = 0;
  #openedAt = 0;

  constructor(host: Host, limits: LinkLimits, start: () => ConnectionAttempt) {
    this.#host = host;
    this.#limits = limits;
    this.#start = start;
  }

  dial(): void {
    this.#retry = undefined;
    this.#attempt = this.#start();
  }

  /** Call it when the attempt or its connection has ended. If `isWanted`, it dials again after the backoff. */
  scheduleRetry(isWanted: boolean): void {
    this.#attempt = undefined;
    if (!isWanted) return;
    this.#failures += 1;
    const backoff = { minMs: this.#limits.backoffMinMs, maxMs: this.#limits.backoffMaxMs, jitter: 0.5 };
    const pauseMs = backoffMs(this.#failures, backoff, () => this.#host.random());
    this.#retry = this.#host.scheduler.after(pauseMs, () => this.dial());
  }

  /** The server has accepted the handshake. */
  welcomed(): void {
    this.#attempt = undefined;
    this.#refusals = 0;
    this.#openedAt = this.#host.clock.now();
  }

  /** Returns whether the refusal is final. */
  refused(reason: string): boolean {
    this.#refusals = reason === 'unauthenticated' ? this.#refusals + 1 : 0;
    return this.#refusals >= this.#limits.refusalsUntilFinal;
  }

  disconnected(): void {
    if (this.#host.clock.now() - this.#openedAt >= this.#limits.stableAfterMs) this.#failures = 0;
  }

  cancel(): void {
    this.#retry?.cancel();
    this.#attempt?.cancel();
  }
}

/** The socket of the open session, whose end `close` waits for. */
export class LiveSocket {
  #socket: SocketLike | undefined;
  #onClosed: (() => void) | undefined;

  opened(socket: SocketLike, channel: Channel): Receiver {
    this.#socket = socket;
    return {
      receive: (data) => channel.receive(data),
      socketClosed: () => {
        channel.socketClosed();
        if (this.#socket === socket) this.#socket = undefined;
        this.#onClosed?.();
      },
    };
  }

  /** Resolves when the socket has closed, or was aborted after `timeoutMs`. Undefined if there is none. */
  closed({ scheduler }: Host, timeoutMs: number): Promise<void> | undefined {
    const socket = this.#socket;
    if (socket === undefined) return undefined;
    return new Promise((resolve) => {
      const deadline = scheduler.after(timeoutMs, () => {
        socket.abort?.();
        resolve();
      });
      this.#onClosed = () => {
        deadline.cancel();
        resolve();
      };
    });
  }
}
