import { describe, expect, it } from 'vitest';

import type { DeviceRef } from '#actors/device/device.protocol.ts';
import { LiveAttempts } from '#actors/shard/live-attempts.ts';

const A = { name: 'a' } as unknown as DeviceRef;
const B = { name: 'b' } as unknown as DeviceRef;
const fence = (seq: number) => ({ epoch: 1, seq });

function stage() {
  const reported: number[] = [];
  const sessions = new Map<DeviceRef, () => void>();
  const attempts = new LiveAttempts(
    (device, ended) => {
      sessions.set(device, ended);
      return () => sessions.delete(device);
    },
    (attempt) => {
      reported.push(attempt.index);
      attempts.forget(attempt.fence);
    },
  );
  const clock = { since: 0, ranMs: 0, suspendedMs: 0 };
  const add = (device: DeviceRef, index: number, seq = index) =>
    attempts.add({ index, fence: fence(seq), device, hasUser: false, state: 'leased', savedMs: 0, clock });
  return { attempts, reported, sessions, add };
}

describe('live attempts', () => {
  it('share a watch per session, which is removed at the end', () => {
    const { attempts, sessions, add } = stage();
    for (const index of [1, 2, 3]) add(A, index);
    add(B, 1, 4);
    expect(attempts.of(1).map((attempt) => attempt.fence.seq)).toEqual([1, 4]);
    for (const seq of [1, 2]) attempts.forget(fence(seq));
    expect(sessions.size).toBe(2);
    for (const seq of [3, 4]) attempts.forget(fence(seq));
    expect([sessions.size, attempts.all(), attempts.of(1)]).toEqual([0, [], []]);
  });

  it('are each notified once of the end of their session', () => {
    const { reported, sessions, add } = stage();
    for (const index of [1, 2]) add(A, index);
    add(B, 3);
    sessions.get(A)?.();
    expect([reported, [...sessions.keys()]]).toEqual([[1, 2], [B]]);
  });

  it('are watched in the device’s new session when they are reported again', () => {
    const { attempts, sessions, add } = stage();
    add(A, 1);
    add(B, 1);
    expect([...sessions.keys()]).toEqual([B]);
    expect(attempts.all()).toHaveLength(1);
  });
});
