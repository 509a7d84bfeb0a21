import { context as contexts, type Context, ROOT_CONTEXT, trace, TraceFlags } from '@opentelemetry/api';
import { afterEach, beforeEach, expect, it } from 'vitest';

import { defineActor } from '#runtime/actor/actor.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { NodeMessage } from '#runtime/cluster/node-message.ts';
import { createPeers, type Peers } from '#runtime/cluster/peers.ts';
import { createPendingAsks } from '#runtime/cluster/pending-asks.ts';
import { createRemoteActors } from '#runtime/cluster/remote-actors.ts';
import { createRouter } from '#runtime/cluster/router.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { otelTracing, type OtelTracing } from '#runtime/observe/tracing.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { seededEntropy } from '#tests/support/link-pair.ts';
import { createWire } from '#tests/support/link-wire.ts';

let tracing: OtelTracing;
beforeEach(() => {
  tracing = otelTracing();
});
afterEach(() => tracing.close());

const traceparent = (last: string): string => `00-0af7651916cd43dd8448eb211c80319${last}-b7ad6b7169203331-00`;
const ofTrace = (last: string): Context =>
  trace.setSpanContext(ROOT_CONTEXT, {
    traceId: `0af7651916cd43dd8448eb211c80319${last}`,
    spanId: 'b7ad6b7169203331',
    traceFlags: TraceFlags.NONE,
  });
const here = (): string => trace.getSpanContext(contexts.active())?.traceId.slice(-1) ?? '-';
const body = new Uint8Array([0xc0]);

it('a trace continues at an actor of another coordinator', async () => {
  const host = virtualHost(1);
  const system = createSystem({ name: 'a', host, tracing });
  const sent: NodeMessage[] = [];
  const actors = createRemoteActors({
    me: 'a',
    host,
    system,
    asks: createPendingAsks(host),
    peers: { send: (_node, message) => (sent.push(message), 'accepted') },
    protocols: [],
    onFault: () => undefined,
    onDropped: () => undefined,
  });
  const Desk = protocol('desk', { note: tell<string>() });
  const there = actors.on('b', 'desk', Desk);
  contexts.with(ofTrace('a'), () => there.note('traced'));
  there.note('not traced');
  await host.settle();
  const received = sent.filter((message) => message.type === 'actor');
  expect(received.map((message) => message.traceparent)).toEqual([traceparent('a'), undefined]);
  expect(received[1]).not.toHaveProperty('traceparent');

  const seen: string[] = [];
  const desk = defineActor<typeof Desk>({ protocol: Desk, start: () => ({ note: () => void seen.push(here()) }) });
  actors.publish('desk', system.spawn({ id: 'desk', restart: 'permanent', actor: desk }), Desk);
  for (const message of received) actors.receive('b', { ...message, body });
  await host.settle();
  expect(seen).toEqual(['a', '-']);
  await system.shutdown();
});

it('a message to an entity keeps its trace while it waits', () => {
  const sent: NodeMessage[] = [];
  const seen: string[] = [];
  const router = createRouter({
    me: 'a',
    partitions: 1,
    asks: createPendingAsks(virtualHost(1)),
    peers: { isUp: () => true, send: (_node, message) => (sent.push(message), 'accepted') },
    hosts: new Map([
      [
        'job',
        {
          activate: async () => undefined,
          deactivate: async () => undefined,
          tell: (_id, name) => (seen.push(`${name} ${here()}`), 'accepted'),
          ask: async () => undefined,
        },
      ],
    ]),
    codec: { encode: () => body, decode: () => null },
    isHeld: () => true,
    isDead: () => false,
    onDeadLetter: () => undefined,
  });
  contexts.with(ofTrace('a'), () => router.tell('job', 'j', 'mine', null));
  contexts.with(ofTrace('b'), () => router.learn(0, 1, 'b'));
  expect(sent).toMatchObject([{ name: 'mine', traceparent: traceparent('a') }]);

  router.setLocal(0, { epoch: 2, phase: 'activating' });
  const theirs = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 2, name: 'theirs', body } as const;
  router.receive('b', { ...theirs, traceparent: traceparent('c') });
  router.receive('b', theirs);
  contexts.with(ofTrace('b'), () => router.setLocal(0, { epoch: 2, phase: 'active' }));
  // Messages in transit to the old owner are probed for first.
  router.probed('b', 0, 1);
  expect(seen).toEqual(['theirs c', 'theirs -']);
});

it('only a node that announces support for traces receives them', async () => {
  const host = virtualHost(1);
  const keys = { a: generateKeyPair(seededEntropy(1)), b: generateKeyPair(seededEntropy(2)) };
  /** The trace of each message that `b` received. */
  const events: (string | false)[] = [];
  const nodes = new Map<string, Peers>();
  const row = (id: 'a' | 'b') =>
    ({ id, incarnation: 1, address: id, host: 'machine', publicKey: keys[id].publicKey, weight: 1, status: 'up', renewal: '1' }) as const;
  for (const id of ['a', 'b'] as const) {
    const peers = createPeers({
      host,
      id,
      key: keys[id],
      dial(address) {
        const wire = createWire({ host });
        nodes.get(address)?.accept(wire.server);
        return wire.client;
      },
      publicKeyOf: async (peer) => keys[peer as 'a' | 'b'].publicKey,
      onMessage(_from, message) {
        const received = message.type === 'bounced' ? message.message : message;
        events.push('traceparent' in received && String(received.traceparent));
      },
      onUp: () => undefined,
      onLost: () => undefined,
      onBroken: () => undefined,
      onSilent: () => undefined,
      onMessageFrom: () => undefined,
      onDead: () => undefined,
      onRefused: () => undefined,
      onFault: (_node, error) => expect.unreachable(String(error)),
    });
    nodes.set(id, peers);
  }
  const traced = {
    type: 'entity',
    kind: 'job',
    id: 'j',
    partition: 0,
    epoch: 1,
    name: 'run',
    body,
    traceparent: traceparent('a'),
  } as const;
  const send = async (): Promise<void> => {
    nodes.get('a')?.send('b', traced);
    nodes.get('a')?.send('b', { type: 'bounced', message: traced, epoch: 1, owner: null });
    await host.advance(1_000);
  };
  nodes.get('a')?.update([row('b')]);
  await host.advance(1_000);
  await send();
  expect(events.splice(0)).toEqual([false, false]);
  nodes.get('b')?.update([row('a')]);
  await host.advance(1_000);
  await send();
  expect(events).toEqual([traceparent('a'), traceparent('a')]);
  await Promise.all([...[...nodes.values()].map((one) => one.close()), host.advance(60_000)]);
});
