import type { Call } from './call-pool.ts';

const MAX_READ_AHEAD = 50_000;
/** The maximum size of the arguments that are read ahead. */
const MAX_READ_AHEAD_BYTES = 256 * 1024 * 1024;

export interface StartedCall {
  readonly call: Call;
  readonly result: Promise<unknown>;
}

export interface MapSettings {
  /** @throws if the call cannot be made */
  readonly start: (value: unknown) => StartedCall;
  /** How many values may be taken before their results are consumed. It may change. */
  readonly readAhead: () => number;
  readonly signal: AbortSignal | undefined;
}

export const defaultReadAhead = (capacity: number): number => Math.min(MAX_READ_AHEAD, capacity);

/** Lets one side wait until the other has changed something. */
class Change {
  #wake: (() => void) | undefined;

  next(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  notify(): void {
    this.#wake?.();
    this.#wake = undefined;
  }
}

/** Yields the results of the values in order. Values are taken meanwhile, so a slow source holds back no result. */
export async function* mapCalls(
  values: Iterable<unknown> | AsyncIterable<unknown>,
  { start, readAhead, signal }: MapSettings,
): AsyncGenerator {
  signal?.throwIfAborted();
  const ahead = new Map<number, StartedCall>();
  const added = new Change();
  const consumed = new Change();
  const state = { bytes: 0, isOver: false, isSourceOver: false };

  async function take(): Promise<void> {
    let index = 0;
    for await (const value of values) {
      if (state.isOver) return;
      const started = start(value);
      // The consumer gets a failure when it reaches that call.
      started.result.catch(() => undefined);
      ahead.set(index++, started);
      state.bytes += started.call.argument.length;
      added.notify();
      while (!state.isOver && (ahead.size >= readAhead() || state.bytes > MAX_READ_AHEAD_BYTES)) await consumed.next();
      if (state.isOver) return;
    }
  }

  function end(): void {
    state.isOver = true;
    for (const { call } of ahead.values()) Object.assign(call, { isAbandoned: true }).reject(signal?.reason);
    for (const change of [added, consumed]) change.notify();
  }

  signal?.addEventListener('abort', end);
  const taking = take().finally(() => {
    state.isSourceOver = true;
    added.notify();
  });
  taking.catch(() => undefined);
  try {
    for (let index = 0; ; index++) {
      while (!ahead.has(index) && !state.isSourceOver && !state.isOver) await added.next();
      signal?.throwIfAborted();
      const next = ahead.get(index);
      if (next === undefined) return await taking;
      const result = await next.result;
      ahead.delete(index);
      state.bytes -= next.call.argument.length;
      consumed.notify();
      yield result;
    }
  } finally {
    signal?.removeEventListener('abort', end);
    end();
  }
}
