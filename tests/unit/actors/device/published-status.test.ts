import { expect, it } from 'vitest';

import { deviceSummary, showsOtherVitals } from '#actors/device/device-view.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { statusOf } from '#contract/api/device-status.ts';
import { DeviceSummary } from '#contract/api/live.ts';
import type { DeviceRow } from '#store/rows.ts';
import { withSystem } from '#tests/support/actors.ts';
import { plainCapabilities } from '#tests/support/plain-capabilities.ts';

import { session, VITALS } from './scene.ts';

it('publishes why a device takes no work, and nothing for a change of free disk space', () =>
  withSystem(async (stage) => {
    const { device, shown } = session(stage);
    const readings: Partial<Vitals>[] = [
      {},
      { diskFreeBytes: 2 ** 40 },
      { owner: 'present' },
      { power: 'battery' },
      { celsius: 96 },
      { celsius: 90 },
      { celsius: 60 },
    ];
    for (const reading of readings) {
      const message = { type: 'beat', load: 0, memoryFreeBytes: 1, running: 0, vitals: { ...VITALS, ...reading } } as const;
      device.fromAgent({ message, consumed() {} });
      await stage.host.settle();
    }
    expect(shown.map(statusOf)).toEqual(['idle', 'idle', 'in use', 'on battery', 'too hot', 'too hot', 'idle']);
    expect(shown.at(-1)).toMatchObject({ celsius: 60, power: 'mains' });
  }));

const ROW: DeviceRow = {
  id: 'desk',
  name: 'desk',
  publicKey: 'a'.repeat(64),
  state: 'present',
  sessionEpoch: 1,
  capabilities: plainCapabilities({ site: 'berlin' }),
  lastSeenAt: null,
  enrolledAt: 0,
  principal: 'ana',
  trusted: false,
};

it('shows no capability that the summary does not declare', () => {
  const summary = deviceSummary(ROW);
  expect(summary.site).toBe('berlin');
  expect(Object.keys(summary).filter((name) => !(name in DeviceSummary.shape))).toEqual([]);
});

it.each<[Partial<Vitals>, boolean]>([
  [{ cannotWrite: 'EROFS' }, true],
  [{ endsAt: 1 }, true],
  [{ suspended: [1] }, true],
  [{ suspended: [1], displaced: [1] }, true],
  [{ environments: ['a'], closes: { at: 1, until: 2 }, diskRoomBytes: 1 }, false],
])('clients learn of the vitals %j: %s', (reading, isShown) => {
  expect(showsOtherVitals(ROW, VITALS, { ...VITALS, ...reading })).toBe(isShown);
});
