import { afterEach, describe, expect, it } from 'vitest';

import { Backlog } from '#runtime/link/backlog.ts';
import { type LinkPair, type Note, notes, numbers, openPair, type PairOptions } from '#tests/support/link-pair.ts';

let pairs: LinkPair[] = [];

function open(options: PairOptions): LinkPair {
  const pair = openPair(options);
  pairs.push(pair);
  return pair;
}

/** Throws when a timer or a socket is left. */
afterEach(async () => {
  for (const pair of pairs) await pair.close();
  pairs = [];
});

describe('a sender that found the window full is notified when it opens', () => {
  it('also when the peer consumed everything while the connection was cut', async () => {
    const consuming: (() => void)[] = [];
    const backlog: Backlog<Note> = new Backlog({ send: (note) => pair.client.send(note), lane: () => 'data', maxMessages: 10 });
    const pair = open({
      limits: { windowMessages: 3 },
      client: { onRoom: () => backlog.flush() },
      onServerMessage: () => new Promise<void>((resolve) => consuming.push(resolve)),
    });
    await pair.host.advance(10);
    for (const note of notes(1, 5)) expect(backlog.send(note)).toBe('accepted');
    await pair.host.advance(10);
    expect([backlog.size, consuming.length]).toEqual([2, 3]);
    pair.wire().cut();
    for (const consumed of consuming) consumed();
    await pair.host.advance(1_000);
    expect(pair.events).toEqual(['open', 'suspended disconnected', 'resumed']);
    expect([backlog.size, numbers(pair.session().received)]).toEqual([0, [1, 2, 3, 4, 5]]);
  });
});
