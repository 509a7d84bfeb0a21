import { describe, expect, it } from 'vitest';

import type { DeviceRef } from '#actors/device/device.protocol.ts';
import { LiveAttempts } from '#actors/shard/live-attempts.ts';

const A = { name: 'a' } as unknown as DeviceRef;
const B = { name: 'b' } as unknown as DeviceRef;
const lease = (index: number, seq = index) => ({ index, fence: { epoch: 1, seq } });

/** Attempts with sessions that can end and deadlines that can pass; `open` is what is still being watched. */
function stage() {
  const reported: string[] = [];
  const sessions = new Map<DeviceRef, () => void>();
  const deadlines = new Set<() => void>();
  const attempts = new LiveAttempts(
    {
      watch(device, ended) {
        sessions.set(device, ended);
        return () => sessions.delete(device);
      },
      deadline(passed) {
        deadlines.add(passed);
        return { cancel: () => void deadlines.delete(passed) };
      },
    },
    ({ index }, why) => {
      reported.push(`${index} ${why}`);
      if (why === 'session') attempts.forget(lease(index).fence);
    },
  );
  return { attempts, reported, sessions, deadlines, open: () => sessions.size + deadlines.size };
}

describe('live attempts', () => {
  it('share a deadline if started together and a watch per session, both removed at the end', () => {
    const { attempts, sessions, deadlines, open } = stage();
    attempts.begin(A, [lease(1), lease(2)]);
    attempts.begin(A, [lease(3)]);
    attempts.begin(B, [lease(1, 4)]);
    expect([sessions.size, deadlines.size]).toEqual([2, 3]);
    expect(attempts.of(1).map(({ fence }) => fence.seq)).toEqual([1, 4]);
    for (const seq of [1, 2]) attempts.forget({ epoch: 1, seq });
    expect([sessions.size, deadlines.size]).toEqual([2, 2]);
    for (const seq of [3, 4]) attempts.forget({ epoch: 1, seq });
    expect([open(), attempts.all(), attempts.of(1)]).toEqual([0, [], []]);
  });

  it('are each notified once of the end of their session', () => {
    const { attempts, reported, sessions, open } = stage();
    attempts.begin(A, [lease(1), lease(2)]);
    attempts.begin(B, [lease(3)]);
    sessions.get(A)?.();
    expect(reported).toEqual(['1 session', '2 session']);
    attempts.forget(lease(3).fence);
    expect(open()).toBe(0);
  });

  it('are notified of their timeout unless they have ended', () => {
    const { attempts, reported, deadlines } = stage();
    attempts.begin(A, [lease(1), lease(2)]);
    attempts.forget(lease(1).fence);
    for (const passed of deadlines) passed();
    expect(reported).toEqual(['2 deadline']);
    expect(attempts.get(lease(2).fence)?.state).toBe('leased');
  });

  it('are watched in the device’s new session when they are reported again', () => {
    const { attempts, sessions } = stage();
    attempts.begin(A, [lease(1)]);
    attempts.begin(B, [lease(1)]);
    expect([...sessions.keys()]).toEqual([B]);
    expect(attempts.all()).toHaveLength(1);
  });
});
