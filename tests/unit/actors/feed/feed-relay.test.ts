import { expect, it } from 'vitest';

import { feedRelayActor } from '#actors/feed/feed-relay.actor.ts';
import { FeedProtocol, type FeedRef } from '#actors/feed/feed.protocol.ts';
import type { GridCluster } from '#actors/grid-cluster.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { withSystem } from '#tests/support/actors.ts';

const summary = (id: string, running: number): DeviceSummary => ({ id, running }) as DeviceSummary;

it('sends every device change to the local feed, and throttles updates to other coordinators', async () => {
  await withSystem(async ({ system, host }) => {
    function listener(id: string): { received: string[]; feed: FeedRef } {
      const received: string[] = [];
      const actor = defineActor({
        protocol: FeedProtocol,
        start: () => ({
          job: () => undefined,
          gone: (ids) => void received.push(`gone: ${ids.join(' ')}`),
          device: ({ id: device, running }) => void received.push(`${device} ${running}`),
        }),
      });
      return { received, feed: system.spawn({ id, actor, restart: 'temporary' }) };
    }
    const local = listener('local');
    const other = listener('other');
    const cluster = { others: () => new Map([['other', other.feed]]) } as unknown as GridCluster;
    const relay = system.spawn({ id: 'relay', actor: feedRelayActor, restart: 'permanent', args: { cluster, local: local.feed } });
    for (let running = 1; running <= 5; running++) for (const id of ['a', 'b']) relay.device(summary(id, running));
    await host.advance(1_000);
    expect(local.received).toHaveLength(10);
    expect(other.received).toEqual(['a 5', 'b 5']);
    relay.device(summary('a', 0));
    await host.advance(1_000);
    expect(other.received).toEqual(['a 5', 'b 5', 'a 0']);
    relay.gone(['one', 'two']);
    await host.settle();
    expect([local, other].map(({ received }) => received.at(-1))).toEqual(['gone: one two', 'gone: one two']);
  });
});
