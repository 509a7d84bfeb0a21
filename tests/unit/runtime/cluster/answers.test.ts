import { expect, it } from 'vitest';

import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { clusterWorld } from '#tests/support/cluster-world.ts';

it('a cluster reports for each other node whether it is alive and reachable', async () => {
  const host = virtualHost(1);
  const world = clusterWorld(host);
  const a = await world.join('a', 500);
  const [b, c] = [await world.join('b', 500), await world.join('c', 500)];
  await world.join('d', 3_000);
  const answering = (): string[] => ['a', 'b', 'c', 'd', 'nobody'].filter((id) => a.cluster.answers(id));
  expect(answering()).toEqual(['b', 'c', 'd']);
  c.kill();
  await host.advance(10);
  expect(answering()).toEqual(['b', 'd']);
  b.freeze();
  await host.advance(2_000);
  expect(answering()).toEqual(['d']);
  b.thaw();
  await host.advance(10_000);
  expect(answering()).toEqual(['b', 'd']);
  await world.end();
});
