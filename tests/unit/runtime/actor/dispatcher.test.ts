import { describe, expect, it } from 'vitest';

import { Dispatcher, type Runnable, type Timekeeper } from '#runtime/actor/dispatcher.ts';
import type { Host } from '#runtime/actor/host.ts';

/** A host that the test schedules manually. `goRound` is one turn of its event loop. */
function byHand(): { host: Host; time: { now: number; reads: number }; microtasks: (() => void)[]; goRound: () => void } {
  const time = { now: 0, reads: 0 };
  const microtasks: (() => void)[] = [];
  const yields: (() => void)[] = [];
  const host: Host = {
    clock: {
      now: () => {
        time.reads++;
        return time.now;
      },
      wall: () => 0,
    },
    random: () => 0,
    scheduler: {
      microtask: (run) => {
        microtasks.push(run);
      },
      yieldThen: (run) => {
        yields.push(run);
      },
      after: () => ({ cancel: () => undefined }),
    },
  };
  return { host, time, microtasks, goRound: () => yields.splice(0).forEach((run) => run()) };
}

const UNTIMED: Timekeeper = { resumed: () => undefined, slow: () => undefined };

/** A runnable whose turns report how many messages they handled. */
function runnable(turn: (max: number) => number | undefined | void): Runnable {
  return { nextReady: null, run: (max) => turn(max) ?? 1 };
}

describe('the dispatcher', () => {
  it('is kicked once, by a microtask, and runs in order of readiness', () => {
    const { host, microtasks } = byHand();
    const dispatcher = new Dispatcher(host, UNTIMED);
    const ran: number[] = [];
    for (let i = 0; i < 1_500; i++) dispatcher.ready(runnable(() => void ran.push(i)));
    expect(ran).toEqual([]);
    expect(microtasks).toHaveLength(1);
    microtasks[0]?.();
    expect(ran).toEqual(Array.from({ length: 1_500 }, (_, i) => i));
    dispatcher.ready(runnable(() => void ran.push(-1)));
    expect(microtasks).toHaveLength(2);
  });

  it('yields after 65,536 messages and reports the time then', () => {
    const { host, time, microtasks, goRound } = byHand();
    const resumed: number[] = [];
    const dispatcher = new Dispatcher(host, { ...UNTIMED, resumed: (now) => resumed.push(now) });
    let handled = 0;
    const busy = runnable((max) => {
      handled += max;
      dispatcher.ready(busy);
      return max;
    });
    dispatcher.ready(busy);
    microtasks[0]?.();
    // The last stretch is finished.
    expect(handled).toBeGreaterThanOrEqual(65_536);
    expect(handled).toBeLessThan(65_536 + 1_024);
    time.now = 77;
    goRound();
    expect(resumed).toEqual([77]);
    expect(handled).toBeGreaterThanOrEqual(2 * 65_536);
    expect(handled).toBeLessThan(2 * (65_536 + 1_024));
    expect(microtasks).toHaveLength(1);
  });

  it.each<[string, ms: number, stretches: number[]]>([
    ['1, 2, 4 … 1,024 messages that take next to nothing', 0, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 1_024]],
    ['51 messages of a microsecond', 1 / 1_024, [1, 2, 4, 8, 16, 32, 51, 51, 51]],
    ['each message of 100', 0.1, [1, 1, 1]],
  ])('reads the clock after %s', (_messages, ms, expected) => {
    const { host, time, microtasks } = byHand();
    const dispatcher = new Dispatcher(host, UNTIMED);
    const stretches: number[] = [];
    const alike = runnable((max) => {
      stretches.push(max);
      time.now += max * ms;
      if (stretches.length < expected.length) dispatcher.ready(alike);
      return max;
    });
    dispatcher.ready(alike);
    microtasks[0]?.();
    expect(stretches).toEqual(expected);
    expect(time.reads).toBe(expected.length + 1);
  });

  it('lets an interrupted turn continue for a quarter of a millisecond, and then runs the others', () => {
    const { host, time, microtasks } = byHand();
    const dispatcher = new Dispatcher(host, UNTIMED);
    const ran: string[] = [];
    const greedy = (name: string): Runnable => {
      const self = runnable((max) => {
        ran.push(name);
        time.now += 0.1;
        if (ran.length < 9) dispatcher.interrupted(self);
        return max;
      });
      return self;
    };
    dispatcher.ready(greedy('a'));
    dispatcher.ready(greedy('b'));
    microtasks[0]?.();
    expect(ran.join('')).toBe('aaabbbaaab');
  });

  it('yields after each message that takes longer than the slice, and reports those over 50 ms', () => {
    const { host, time, microtasks, goRound } = byHand();
    const reported: [number, number][] = [];
    const dispatcher = new Dispatcher(host, { ...UNTIMED, slow: (messages, ms) => reported.push([messages, ms]) });
    let turns = 0;
    const slow = runnable(() => {
      turns++;
      time.now += turns * 20;
      dispatcher.ready(slow);
    });
    dispatcher.ready(slow);
    microtasks[0]?.();
    expect(turns).toBe(1);
    for (let i = 0; i < 3; i++) goRound();
    expect(turns).toBe(4);
    expect(reported).toEqual([
      [1, 60],
      [1, 80],
    ]);
  });

  it('times each message separately after a slow stretch', () => {
    const { host, time, microtasks } = byHand();
    const dispatcher = new Dispatcher(host, UNTIMED);
    const stretches: number[] = [];
    const growing = runnable((max) => {
      stretches.push(max);
      if (stretches.length >= 4) time.now += 0.5;
      if (stretches.length < 8) dispatcher.ready(growing);
      return max;
    });
    dispatcher.ready(growing);
    microtasks[0]?.();
    expect(stretches).toEqual([1, 2, 4, 8, 1, 1, 1, 1]);
  });

  it('times messages one by one for five minutes after a slow stretch, to find the culprit', () => {
    const { host, time, microtasks, goRound } = byHand();
    const reported: number[] = [];
    const dispatcher = new Dispatcher(host, { ...UNTIMED, slow: (messages) => reported.push(messages) });
    let turns = 0;
    let stretches: number[] = [];
    const busy = runnable((max) => {
      stretches.push(max);
      if (++turns === 3) time.now += 70;
      else if (turns % 6 > 0) dispatcher.ready(busy);
      return max;
    });
    const play = (): number[] => {
      stretches = [];
      goRound();
      dispatcher.ready(busy);
      microtasks.shift()?.();
      return stretches;
    };
    expect(play()).toEqual([1, 2, 4]);
    time.now += 299_999;
    expect(play()).toEqual([1, 1, 1]);
    time.now += 1;
    expect(play()).toEqual([1, 2, 4, 8, 16, 32]);
    expect(reported).toEqual([4]);
  });

  it.each<[string, ms: number, inSlice: number]>([
    ['2 ms', 0.75, 3],
    ['65,536 messages', 0, 65_536],
  ])('yields after %s of drains that kick each other, so that async handlers do not starve timers and sockets', (_after, ms, inSlice) => {
    const { host, time, microtasks, goRound } = byHand();
    const dispatcher = new Dispatcher(host, UNTIMED);
    let turns = 0;
    const resume = (): void => {
      time.now += ms;
      dispatcher.ready(awaiting);
    };
    const awaiting = runnable(() => {
      if (++turns < 3 * inSlice) microtasks.push(resume);
    });
    dispatcher.ready(awaiting);
    for (const slices of [1, 2]) {
      while (microtasks.length > 0) microtasks.shift()?.();
      expect(turns).toBe(slices * inSlice);
      goRound();
    }
  });

  it('does not need a second kick for what becomes ready while it yields', () => {
    const { host, microtasks, goRound } = byHand();
    const dispatcher = new Dispatcher(host, UNTIMED);
    let ran = false;
    let turns = 0;
    const busy = runnable((max) => {
      if (++turns <= 65_536) dispatcher.ready(busy);
      return max;
    });
    dispatcher.ready(busy);
    microtasks[0]?.();
    dispatcher.ready(runnable(() => void (ran = true)));
    expect(microtasks).toHaveLength(1);
    goRound();
    expect(ran).toBe(true);
  });
});
