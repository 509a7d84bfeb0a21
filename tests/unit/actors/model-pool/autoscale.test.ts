import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { Autoscale, type PoolLoad, TIMES } from '#actors/model-pool/autoscale.ts';

const LOAD: PoolLoad = { now: 0, waiting: 0, oldestMs: 0, ready: 2, coming: 0, slots: 8, slotsOfOne: 4, active: 8 };
const PRESSED = { waiting: 8, oldestMs: 100 };

describe('the number of replicas', () => {
  it('grows when the queue exceeds total capacity, but not for a burst', () => {
    const scale = new Autoscale();
    expect(scale.decide({ ...LOAD, ...PRESSED })).toBeNull();
    expect(scale.decide({ ...LOAD, ...PRESSED, now: TIMES.growAfterMs - 1 })).toBeNull();
    expect(scale.decide({ ...LOAD, now: TIMES.growAfterMs })).toBeNull();
    expect(scale.decide({ ...LOAD, ...PRESSED, now: TIMES.growAfterMs + 1 })).toBeNull();
    expect(scale.decide({ ...LOAD, ...PRESSED, now: 2 * TIMES.growAfterMs + 1 })).toEqual({ grow: 2 });
  });

  it('grows when a request waits too long, even in a short queue', () => {
    const scale = new Autoscale();
    const load = { ...LOAD, waiting: 1, oldestMs: TIMES.waitMs };
    expect(scale.decide({ ...load, oldestMs: TIMES.waitMs - 1 })).toBeNull();
    expect(scale.decide({ ...load, now: 1 })).toBeNull();
    expect(scale.decide({ ...load, now: 1 + TIMES.growAfterMs })).toEqual({ grow: 1 });
  });

  it('grows to fit the queue, at most doubling, and not again until the new replicas are ready', () => {
    const scale = new Autoscale();
    const load = { ...LOAD, waiting: 1_000, oldestMs: 10_000, ready: 3 };
    scale.decide(load);
    expect(scale.decide({ ...load, now: TIMES.growAfterMs })).toEqual({ grow: 3 });
    for (let n = 2; n < 50; n++) expect(scale.decide({ ...load, coming: 3, now: n * TIMES.growAfterMs })).toBeNull();
    expect(scale.decide({ ...load, ready: 6, now: 50 * TIMES.growAfterMs })).toBeNull();
    expect(scale.decide({ ...load, ready: 6, now: 51 * TIMES.growAfterMs })).toEqual({ grow: 6 });
  });

  it('leaves loading the first replica to requests', () => {
    const scale = new Autoscale();
    for (let n = 0; n < 10; n++)
      expect(scale.decide({ ...LOAD, ...PRESSED, ready: 0, slots: 0, active: 0, now: n * TIMES.growAfterMs })).toBeNull();
  });

  it('shrinks one by one after a long quiet period, down to one', () => {
    const scale = new Autoscale();
    const calm = { ...LOAD, active: 2 };
    expect(scale.decide(calm)).toBeNull();
    expect(scale.decide({ ...calm, now: TIMES.shrinkAfterMs - 1 })).toBeNull();
    expect(scale.decide({ ...calm, now: TIMES.shrinkAfterMs })).toEqual({ shrink: true });
    expect(scale.decide({ ...calm, now: TIMES.shrinkAfterMs + 1 })).toBeNull();
    expect(scale.decide({ ...calm, now: 2 * TIMES.shrinkAfterMs })).toEqual({ shrink: true });
    expect(scale.decide({ ...calm, active: 0, ready: 1, slots: 4, now: 3 * TIMES.shrinkAfterMs })).toBeNull();
    expect(scale.decide({ ...calm, active: 0, ready: 1, slots: 4, now: 9 * TIMES.shrinkAfterMs })).toBeNull();
  });

  it('does not shrink if the remaining replicas would be over half full, or after a new request', () => {
    const scale = new Autoscale();
    for (let n = 0; n < 5; n++) expect(scale.decide({ ...LOAD, active: 3, now: n * TIMES.shrinkAfterMs })).toBeNull();
    const started = 5 * TIMES.shrinkAfterMs;
    expect(scale.decide({ ...LOAD, active: 0, now: started })).toBeNull();
    expect(scale.decide({ ...LOAD, active: 0, waiting: 1, now: started + TIMES.shrinkAfterMs - 1 })).toBeNull();
    expect(scale.decide({ ...LOAD, active: 0, now: started + TIMES.shrinkAfterMs })).toBeNull();
  });

  it('never shrinks within a full quiet period after growing', async () => {
    const moment = fc.record({
      pause: fc.integer({ min: 0, max: 60_000 }),
      waiting: fc.integer({ min: 0, max: 20 }),
      oldestMs: fc.integer({ min: 0, max: 10_000 }),
      coming: fc.integer({ min: 0, max: 1 }),
      share: fc.double({ min: 0, max: 1, noNaN: true }),
    });
    await fc.assert(
      fc.property(fc.array(moment, { maxLength: 200 }), (moments) => {
        const scale = new Autoscale();
        let now = 0;
        let ready = 1;
        let grownAt = Number.NEGATIVE_INFINITY;
        for (const { pause, share, ...rest } of moments) {
          now += pause;
          const slots = ready * 4;
          const scaling = scale.decide({ ...rest, now, ready, slots, slotsOfOne: 4, active: Math.floor(share * slots) });
          if (scaling === null) continue;
          if ('grow' in scaling) {
            expect(scaling.grow).toBeGreaterThan(0);
            expect(scaling.grow).toBeLessThanOrEqual(ready);
            ready += scaling.grow;
            grownAt = now;
          } else {
            ready -= 1;
            expect(ready).toBeGreaterThan(0);
            expect(now - grownAt).toBeGreaterThanOrEqual(TIMES.shrinkAfterMs);
          }
        }
      }),
    );
  });
});
