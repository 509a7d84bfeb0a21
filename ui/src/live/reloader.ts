import type { GridSocket } from './grid-socket.ts';
import { RETRY_MS } from './problem.ts';
import type { Timing } from './timing.ts';

/** Decides when a live view loads its data again, and which of its requests still counts. */
export class Reloader {
  isConnected = false;
  isClosed = false;
  readonly #timing: Timing;
  readonly #reload: () => unknown;
  #latest = 0;
  #cancelRetry = (): void => {};
  #unsubscribe = (): void => {};

  constructor(timing: Timing, reload: () => unknown) {
    this.#timing = timing;
    this.#reload = reload;
  }

  /** Reloads at once if the socket is connected, and after each reconnect. */
  follow({ connection }: GridSocket, onLost?: () => void): void {
    const check = (): void => {
      // A new round-trip time also notifies this listener.
      if ((connection.get().phase === 'connected') === this.isConnected) return;
      this.isConnected = !this.isConnected;
      if (this.isConnected) this.#reload();
      else onLost?.();
    };
    this.#unsubscribe = connection.subscribe(check);
    check();
  }

  /** Begins a load, which replaces any earlier one. The returned function tells whether its result is still wanted. */
  begin(): () => boolean {
    const own = ++this.#latest;
    this.#cancelRetry();
    return () => own === this.#latest && !this.isClosed;
  }

  retrySoon(): void {
    this.#cancelRetry = this.#timing.after(RETRY_MS, () => void (this.isConnected && this.#reload()));
  }

  close(): void {
    this.isClosed = true;
    this.#cancelRetry();
    this.#unsubscribe();
  }
}
