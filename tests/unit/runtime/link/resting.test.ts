import { describe, expect, it, onTestFinished } from 'vitest';

import { KIND, readFrame } from '#runtime/link/frame.ts';
import { DEFAULT_LIMITS } from '#runtime/link/limits.ts';
import { type LinkPair, openPair } from '#tests/support/link-pair.ts';

/** Two idle ends. */
async function resting(): Promise<LinkPair> {
  const pair = openPair();
  onTestFinished(() => pair.close());
  await pair.host.advance(10);
  pair.client.rest(true);
  pair.session().session.rest(true);
  return pair;
}

function pingsOf(pair: LinkPair): number {
  const frames = pair.wire().sent.filter(({ data }) => (data[0] ?? 0) < 16);
  return frames.filter(({ data }) => readFrame(data, 1 << 20).header.kind === KIND.ping).length;
}

it('delivers messages of other shapes after an idle link has freed its encoder', async () => {
  const pair = await resting();
  const shapes = [{ n: 1, text: 'a' }, { n: 2 }, { text: 'b', n: 3 }];
  const rounds = [shapes, shapes.toReversed(), shapes.slice(1)].map((notes) => [...notes, ...notes, ...notes]);
  for (const notes of rounds) {
    for (const note of notes) {
      pair.session().session.send(note);
      await pair.host.advance(10);
    }
    await pair.host.advance(2 * DEFAULT_LIMITS.restAfterMs);
  }
  expect([pair.received, pair.events]).toEqual([rounds.flat(), ['open']]);
});

describe('a silently dead connection', () => {
  it('is pinged rarely while both ends are idle, and is detected by that', async () => {
    const pair = await resting();
    await pair.host.advance(180_000);
    expect(pair.events).toEqual(['open']);
    expect(pingsOf(pair)).toBeGreaterThan(3);
    expect(pingsOf(pair)).toBeLessThan(16);
    pair.wire().freeze();
    await pair.host.advance(DEFAULT_LIMITS.restAfterMs + DEFAULT_LIMITS.deadAfterMs);
    expect(pair.events).toContain('suspended silent');
    expect(pair.session().events).toContain('suspended');
  });

  it('is detected within 3 s after a message is sent, although both ends are idle', async () => {
    const pair = await resting();
    await pair.host.advance(5_000);
    pair.wire().freeze();
    await pair.host.advance(10_000);
    pair.client.send({ n: 1 });
    await pair.host.advance(DEFAULT_LIMITS.deadAfterMs + 50);
    expect(pair.events).toContain('suspended silent');
    expect(pair.session().events).toEqual([]);
  });

  it.each(['client', 'server'] as const)('is detected within 3 s after the %s stops being idle', async (who) => {
    const pair = await resting();
    const { session, events } = pair.session();
    await pair.host.advance(5_000);
    pair.wire().freeze();
    await pair.host.advance(10_000);
    expect([pair.events, events]).toEqual([['open'], []]);
    if (who === 'client') pair.client.rest(false);
    else session.rest(false);
    await pair.host.advance(DEFAULT_LIMITS.deadAfterMs + 50);
    expect(who === 'client' ? pair.events : events).toContain(who === 'client' ? 'suspended silent' : 'suspended');
  });
});
