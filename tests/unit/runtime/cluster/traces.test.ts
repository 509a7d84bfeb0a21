import { context as contexts, type Context, ROOT_CONTEXT, trace, TraceFlags } from '@opentelemetry/api';
import { afterEach, beforeEach, expect, it } from 'vitest';

import { defineActor } from '#runtime/actor/actor.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { NodeMessage } from '#runtime/cluster/node-message.ts';
import { createPendingAsks } from '#runtime/cluster/pending-asks.ts';
import { createRemoteActors } from '#runtime/cluster/remote-actors.ts';
import { createRouter } from '#runtime/cluster/router.ts';
import { otelTracing, type OtelTracing } from '#runtime/observe/tracing.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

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
