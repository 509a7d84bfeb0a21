import type { WatchedState } from '#contract/api/deployments.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { GridError } from '#runtime/errors.ts';

import type { Timers } from './call-queue.ts';
import { decodeValue } from './message-values.ts';

const BACKOFF = { minMs: 50, maxMs: 2_000, jitter: 0.2 };

type Connect = (known: string | undefined, onState: (state: WatchedState) => void, signal: AbortSignal) => Promise<never>;

/** Yields the newest state that has arrived, so that a slow reader skips versions. It reconnects through outages. */
export async function* watchState(connect: Connect, timers: Timers, signal: AbortSignal | undefined): AsyncGenerator<unknown, void> {
  const left = new AbortController();
  const ended = signal === undefined ? left.signal : AbortSignal.any([left.signal, signal]);
  const received: { newest?: WatchedState; failure?: { readonly error: unknown }; outages: number } = { outages: 0 };
  let wake = (): void => {};

  function onState(newest: WatchedState): void {
    Object.assign(received, { newest, outages: 0 });
    wake();
  }

  async function follow(): Promise<void> {
    while (!ended.aborted) {
      const error = await connect(received.newest?.version, onState, ended).catch((thrown: unknown) => thrown);
      ended.throwIfAborted();
      if (!(error instanceof GridError) || (error.status < 500 && error.code !== 'BUSY')) throw error;
      await new Promise<void>((resolve) => timers.after(backoffMs((received.outages += 1), BACKOFF, Math.random), resolve));
    }
  }

  ended.addEventListener('abort', () => wake());
  follow().catch((error: unknown) => {
    received.failure = { error };
    wake();
  });
  try {
    for (let version: string | undefined; !ended.aborted;) {
      const { newest, failure } = received;
      if (newest !== undefined && newest.version !== version) {
        version = newest.version;
        yield decodeValue(newest.encoded);
      } else if (failure === undefined) await new Promise<void>((resolve) => void (wake = resolve));
      else throw failure.error;
    }
  } finally {
    left.abort();
  }
}
