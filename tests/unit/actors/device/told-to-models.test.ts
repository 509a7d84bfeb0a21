import { describe, expect, it } from 'vitest';

import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { withSystem } from '#tests/support/actors.ts';

import { session, VITALS } from './scene.ts';

const beat = (vitals: Vitals): FromAgent => ({ type: 'beat', load: 0, memoryFreeBytes: 50, running: 0, vitals });

describe('a session of a machine that serves models', () => {
  it('says when the machine is drained or wants quiet, though it serves none yet', async () => {
    await withSystem(async (stage) => {
      const { device, said } = session(stage);
      device.fromAgent({ message: beat({ ...VITALS, power: 'battery' }), consumed() {} });
      device.drain({ on: true, graceSeconds: 1 });
      device.fromAgent({ message: beat(VITALS), consumed() {} });
      await stage.host.settle();
      expect(said.map(({ draining, avoided }) => [draining, avoided])).toEqual([
        [false, false],
        [false, true],
        [true, true],
        [true, false],
      ]);
    });
  });

  it('says that its owner has paused it: it takes no model, people see until when, and what he drains stays so', async () => {
    await withSystem(async (stage) => {
      const { device, said, shown } = session(stage);
      const paused = { until: 60_000 };
      device.fromAgent({ message: beat({ ...VITALS, owner: 'present' }), consumed() {} });
      device.fromAgent({ message: beat({ ...VITALS, owner: 'present', paused }), consumed() {} });
      await stage.host.settle();
      expect(shown.at(-1)).toMatchObject({ state: 'present', paused });
      device.drain({ on: true, graceSeconds: 1 });
      device.fromAgent({ message: beat(VITALS), consumed() {} });
      device.drain({ on: false, graceSeconds: 1 });
      await stage.host.settle();
      expect(shown.at(-1)).not.toHaveProperty('paused');
      expect(said.map(({ draining, avoided }) => [draining, avoided])).toEqual([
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
