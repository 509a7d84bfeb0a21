import { describe, expect, it } from 'vitest';

import { DeviceUpdate } from '#actors/device/device-update.ts';

const ORDER = { id: 'u1', package: { sha256: 'ab'.repeat(32), size: 1 }, connectSeconds: 5, graceSeconds: 7 };

function started(): { update: DeviceUpdate; effects: unknown[] } {
  const effects: unknown[] = [];
  const update: DeviceUpdate = new DeviceUpdate({
    command: ({ type }) => void effects.push(type),
    drainChanged: (grace) => void effects.push([update.drains, grace]),
    tried: () => void effects.push('tried'),
  });
  update.start(ORDER);
  return { update, effects };
}

describe('the update of a session', () => {
  it('drains only after the package is staged, and orders one restart when nothing is left', () => {
    const { update, effects } = started();
    update.drained();
    update.reported({ type: 'updateState', id: 'another', state: 'staged' });
    expect([effects, update.start({ ...ORDER, id: 'u2', package: { sha256: 'cd'.repeat(32), size: 1 } })]).toEqual([['update'], false]);
    expect([update.start({ ...ORDER, id: 'u2' }), effects]).toEqual([true, ['update']]);
    update.reported({ type: 'updateState', id: 'u1', state: 'staged' });
    update.drained();
    update.drained();
    expect([effects, update.progress]).toEqual([['update', [true, 7], 'restart', 'tried'], { id: 'u1', state: 'restarting' }]);
  });

  it('ends its drain when the agent reports a failure, and can then be ordered again', () => {
    const { update, effects } = started();
    update.reported({ type: 'updateState', id: 'u1', state: 'staged' });
    update.reported({ type: 'updateState', id: 'u1', state: 'failed', reason: 'disk full' });
    expect([effects.slice(-2), update.progress]).toEqual([['tried', [false, 7]], { id: 'u1', state: 'failed', reason: 'disk full' }]);
    expect(update.start({ ...ORDER, id: 'u2' })).toBe(true);
  });
});
