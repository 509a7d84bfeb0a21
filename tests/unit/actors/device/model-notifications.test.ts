import { describe, expect, it } from 'vitest';

import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { withSystem } from '#tests/support/actors.ts';

import { session, VITALS } from './scene.ts';

const beat = (vitals: Vitals): FromAgent => ({ type: 'beat', load: 0, memoryFreeBytes: 50, running: 0, vitals });

describe('a session of a machine that serves models', () => {
  it('reports that the machine is drained or being reclaimed, even before it serves a model', async () => {
    await withSystem(async (stage) => {
      const { device, output } = session(stage);
      device.fromAgent({ message: beat({ ...VITALS, power: 'battery' }), consumed() {} });
      device.drain({ endsAt: stage.host.clock.wall() + 1_000 });
      device.fromAgent({ message: beat(VITALS), consumed() {} });
      await stage.host.settle();
      expect(output.map(({ draining, avoided }) => [draining, avoided])).toEqual([
        [false, false],
        [false, true],
        [true, true],
        [true, false],
      ]);
    });
  });

  it('reports an owner’s pause with its end time, accepts no model, and preserves the owner’s drain', async () => {
    await withSystem(async (stage) => {
      const { device, output, shown } = session(stage);
      const paused = { until: 60_000 };
      device.fromAgent({ message: beat({ ...VITALS, owner: 'present' }), consumed() {} });
      device.fromAgent({ message: beat({ ...VITALS, owner: 'present', paused }), consumed() {} });
      await stage.host.settle();
      expect(shown.at(-1)).toMatchObject({ state: 'present', paused });
      device.drain({ endsAt: stage.host.clock.wall() + 1_000 });
      device.fromAgent({ message: beat(VITALS), consumed() {} });
      device.drain({});
      await stage.host.settle();
      expect(shown.at(-1)).not.toHaveProperty('paused');
      expect(output.map(({ draining, avoided }) => [draining, avoided])).toEqual([
        [false, false],
        [false, true],
        [true, true],
        [true, true],
        [true, false],
        [false, false],
      ]);
    });
  });
});
