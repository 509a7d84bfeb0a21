import { expect, it } from 'vitest';

import { OutputRoom, ROOM_WAIT_MS } from '#actors/quorum/output-room.ts';

it('an output that does not fit the store is reported once, and fails its attempt after the wait', () => {
  const told = [];
  const note = (name: string) => (message: unknown) => void told.push([name, message]);
  const room = new OutputRoom({ warn: note('warn'), attempt: note('attempt') }, { warn: (_fields, text) => note('log')(text) });
  const fence = { epoch: 1, seq: 1 };
  const offer = { job: 'j', index: 3, fence, output: { size: 120 * 2 ** 20 }, from: { voteSettled: note('settled') } };
  expect([5, 60_000, ROOM_WAIT_MS + 4, ROOM_WAIT_MS + 5].map((now) => room.lacking(offer, now))).toEqual([false, false, false, true]);
  const reason = expect.stringContaining('no room for an output of 120 MiB');
  expect(told).toEqual([
    ['log', reason],
    ['warn', reason],
    ['attempt', { job: 'j', index: 3, fence, event: 'failed', reason }],
    ['settled', { fence, outcome: 'refused', reason }],
  ]);
});
