import { expect, it } from 'vitest';

import type { NodeRow } from '#runtime/cluster/cluster-store.ts';
import type { NodeMessage } from '#runtime/cluster/node-message.ts';
import { createPeers, type Peers, type PeersOptions } from '#runtime/cluster/peers.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { seededEntropy } from '#tests/support/link-pair.ts';
import { createWire, type Wire } from '#tests/support/link-wire.ts';

/** Node `a`, which dials node `b`. The dial is answered as soon as something listens at b's address. */
function scene() {
  const host = virtualHost(1);
  const keys = { a: generateKeyPair(seededEntropy(1)), b: generateKeyPair(seededEntropy(2)) };
  const refusals: (() => void)[] = [];
  const wires: Wire[] = [];
  const dead: number[] = [];
  const unreached: number[] = [];
  const received: NodeMessage[] = [];
  let listening: Peers | undefined;
  const open = (id: 'a' | 'b', dial: PeersOptions['dial']): Peers =>
    createPeers({
      host,
      id,
      key: keys[id],
      dial,
      publicKeyOf: async () => keys.a.publicKey,
      onMessage: (_from, message) => received.push(message),
      onUp: () => undefined,
      onLost: () => undefined,
      onBroken: () => undefined,
      onSilent: () => undefined,
      onMessageFrom: () => undefined,
      onDead: ({ incarnation }) => dead.push(incarnation),
      onRefused: ({ incarnation }) => unreached.push(incarnation),
      onFault: () => undefined,
    });
  const a = open('a', (_address, onRefused) => {
    refusals.push(onRefused);
    const wire = createWire({ host });
    wires.push(wire);
    listening?.accept(wire.server);
    return wire.client;
  });
  const b = open('b', () => createWire({ host }).client);
  const first: NodeRow = {
    id: 'b', incarnation: 1, address: 'http://b', host: 'machine', publicKey: keys.b.publicKey, weight: 1, status: 'up', renewal: '1',
  }; // prettier-ignore
  return {
    host,
    a,
    first,
    refusals,
    wires,
    dead,
    unreached,
    heard: received,
    listen: (on: boolean) => void (listening = on ? b : undefined),
    end: async () => void (await Promise.all([a.close(), b.close(), host.advance(60_000)])),
  };
}

it('a late refusal of a dial concerns the incarnation that was dialled, not the next one', async () => {
  const { host, a, first, refusals, wires, dead, listen, end } = scene();
  listen(true);
  a.update([first]);
  await host.advance(1_000);
  expect(a.isUp('b')).toBe(true);
  listen(false);
  wires[0]?.cut();
  await host.advance(1_000);
  const before = refusals.at(-1);
  expect(refusals.length).toBeGreaterThan(1);
  a.update([{ ...first, incarnation: 2 }]);
  before?.();
  expect(dead).toEqual([1]);
  // The dial got no response, so it is repeated.
  await host.advance(3_000);
  refusals.at(-1)?.();
  expect(dead).toEqual([1, 2]);
  await end();
});

it('an address that never reached a node does not prove that the node is dead', async () => {
  const { host, a, first, refusals, dead, unreached, end } = scene();
  a.update([first]);
  await host.advance(3_000);
  expect(refusals.length).toBeGreaterThan(1);
  for (const refused of refusals) refused();
  expect(dead).toEqual([]);
  expect(unreached).toEqual(refusals.map(() => 1));
  await end();
});

it('the end of an actor is reported to a remote watcher once the link has capacity', async () => {
  const { host, a, first, heard: received, listen, end } = scene();
  listen(true);
  a.update([first]);
  await host.advance(1_000);
  while (a.send('b', { type: 'look' }) === 'accepted');
  expect(a.send('b', { type: 'ended', to: 'one' })).toBe('accepted');
  await host.advance(1_000);
  expect(received.at(-1)).toEqual({ type: 'ended', to: 'one' });
  await end();
});
