import { threadId } from 'node:worker_threads';

import { context, trace } from '@opentelemetry/api';

import { defineActor } from '#runtime/actor/actor.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';

/** Actors for tests of threads. They are loaded on both sides. */

export const CounterProtocol = protocol('counter', {
  add: tell<number>(),
  seen: ask<void, readonly number[]>(),
  thread: ask<void, number>(),
  /** Answers the trace that the question belongs to. */
  trace: ask<void, string | undefined>(),
  refuse: ask(),
  /** Answers what was sent; a function comes from the thread when nothing was. */
  echo: ask<unknown, unknown>(),
  drop: tell<unknown>(),
  /** Holds the thread until the gate opens. */
  hold: tell(),
  /** Settles when the gate opens; the thread goes on meanwhile. */
  wait: ask(),
  crash: tell<string>(),
  crashAsked: ask(),
  throwLater: tell(),
  exit: tell<number>(),
  leave: tell(),
});

export interface CounterArgs {
  /** Opens with 1. */
  readonly gate: Int32Array;
  /** Counts the starts, over all threads. */
  readonly starts: Int32Array;
  readonly failStart?: boolean;
}

export const counter = defineActor<typeof CounterProtocol, CounterArgs>({
  protocol: CounterProtocol,
  start(self, { gate, starts, failStart }) {
    Atomics.add(starts, 0, 1);
    if (failStart === true) throw new Error('cannot start');
    const seen: number[] = [];
    return {
      add: (n) => void seen.push(n),
      seen: () => seen,
      thread: () => threadId,
      trace: () => trace.getSpanContext(context.active())?.traceId,
      refuse() {
        throw new Refusal('NOT_TODAY', 'come back tomorrow', { path: 'day', fix: 'wait' });
      },
      echo: (what) => what ?? (() => undefined),
      drop: () => undefined,
      hold: () => void Atomics.wait(gate, 0, 0),
      async wait() {
        await Atomics.waitAsync(gate, 0, 0).value;
      },
      crash(why) {
        throw new RangeError(why);
      },
      crashAsked() {
        throw new RangeError('asked for it');
      },
      throwLater: () =>
        void setImmediate(() => {
          throw new Error('nobody caught it');
        }),
      exit: (code) => process.exit(code),
      leave: () => self.stop(),
    };
  },
});

export const notAnActor = 7;
