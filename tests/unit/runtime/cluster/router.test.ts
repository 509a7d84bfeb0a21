import { describe, expect, it } from 'vitest';

import type { NodeMessage } from '#runtime/cluster/node-message.ts';
import { createPendingAsks } from '#runtime/cluster/pending-asks.ts';
import type { EntityDeadLetter } from '#runtime/cluster/courier.ts';
import { createRouter } from '#runtime/cluster/router.ts';
import { GridError } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

/** A router with one partition. Its link rejects messages named `huge`, and is full for the types in `full`. */
function route(isUp = true, full = new Set<NodeMessage['type']>()) {
  const host = virtualHost(1);
  const asks = createPendingAsks(host);
  const sent: NodeMessage[] = [];
  const received: string[] = [];
  const letters: EntityDeadLetter[] = [];
  const answers = new Map<string, unknown>();
  const incarnation = { isOver: false };
  const router = createRouter({
    me: 'a',
    partitions: 1,
    asks,
    peers: {
      isUp: (node) => isUp || node === 'd',
      send(_node, message) {
        if (message.type === 'entity' && message.name === 'huge') throw new GridError('TOO_LARGE', 'too large for the link');
        if (message.type === 'answer' && message.body.length > 0) throw new GridError('TOO_LARGE', 'too large for the link');
        if (full.has(message.type)) return 'full';
        sent.push(message);
        return 'accepted';
      },
    },
    hosts: new Map([
      [
        'job',
        {
          activate: async () => undefined,
          deactivate: async () => undefined,
          tell(_id, name) {
            if (name === 'unknown') throw new RangeError('there is no such message');
            received.push(name);
            return 'accepted';
          },
          ask: async (_id, name) => answers.get(name),
        },
      ],
    ]),
    codec: { encode: (value) => (value === 'long' ? new Uint8Array(1) : new Uint8Array()), decode: () => null },
    isHeld: () => true,
    isDead: () => incarnation.isOver,
    onDeadLetter: (letter) => letters.push(letter),
  });
  return { host, asks, router, sent, received, letters, answers, life: incarnation };
}

describe('a message that cannot be delivered or carried', () => {
  it('does not block the messages behind it, or repeat those before it', () => {
    const { router, received, letters } = route();
    for (const name of ['first', 'unknown', 'last']) router.tell('job', 'j', name, null);
    for (const phase of ['activating', 'active'] as const) router.setLocal(0, { epoch: 1, phase });
    router.flush();
    expect(received).toEqual(['first', 'last']);
    expect(letters).toMatchObject([{ name: 'unknown', reason: 'unfit' }]);
  });

  it('is a dead letter with its reason, and fails its ask', async () => {
    const { host, router, sent, letters } = route();
    const asked = router.ask('job', 'j', 'huge', null, 1_000).catch((error: unknown) => error);
    router.tell('job', 'j', 'small', null);
    router.learn(0, 1, 'b');
    await host.settle();
    expect(await asked).toMatchObject({ code: 'TOO_LARGE' });
    expect(sent).toMatchObject([{ name: 'small' }]);
    expect(letters).toMatchObject([{ name: 'huge', reason: 'unfit' }]);
  });
});

it('a reply that the link cannot carry fails its ask, and does not end the process', async () => {
  const { host, router, sent, answers } = route();
  answers.set('list', 'long');
  router.setLocal(0, { epoch: 1, phase: 'active' });
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'list', body: new Uint8Array() } as const;
  router.receive('b', { ...message, ask: { question: 7, timeoutMs: 1_000 } });
  await host.settle();
  expect(sent).toMatchObject([{ type: 'refusal', question: 7, code: 'TOO_LARGE' }]);
});

it('a tell that waited at the old owner is forwarded from there if its sender is unreachable', () => {
  const { router, sent } = route(false);
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'vote', body: new Uint8Array() } as const;
  router.setLocal(0, { epoch: 1, phase: 'activating' });
  router.receive('b', message);
  router.setLocal(0, null);
  router.learn(0, 2, 'd');
  expect(sent).toMatchObject([{ ...message, epoch: 2 }]);
});

it('an ask that waited at the old owner is returned to its sender, and is not forwarded', () => {
  const { router, sent } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'cancel', body: new Uint8Array() } as const;
  const ask = { question: 1, timeoutMs: 1_000 };
  router.setLocal(0, { epoch: 1, phase: 'activating' });
  router.receive('b', { ...message, ask });
  router.receive('c', message);
  expect(sent).toEqual([]);
  // `c` knows a newer owner. A message that it sent there now would overtake those that still wait here.
  router.probe('c', { type: 'probe', partition: 0, probe: 3 });
  expect(sent.splice(0)).toMatchObject([
    { type: 'bounced', message },
    { type: 'probed', probe: 3 },
  ]);
  router.setLocal(0, null);
  router.learn(0, 2, 'd');
  expect(sent).toMatchObject([{ type: 'bounced', message: { ...message, ask } }]);
  expect(router.counts()).toMatchObject({ received: 2, returned: 2, forwarded: 0, waiting: 0 });
});

it('messages sent to the old owner are awaited even if the link is too full for the probe', () => {
  const full = new Set<NodeMessage['type']>();
  const { router, sent } = route(true, full);
  router.learn(0, 1, 'b');
  router.tell('job', 'j', 'first', null);
  full.add('probe');
  router.learn(0, 2, 'c');
  router.tell('job', 'j', 'second', null);
  expect(sent).toMatchObject([{ name: 'first' }]);
  full.clear();
  router.probeAgain();
  router.probed('b', 0, 1);
  expect(sent).toMatchObject([{ name: 'first' }, { type: 'probe' }, { name: 'second', epoch: 2 }]);
});

it('a message that reaches the old owner is forwarded from there if the link is too full to return it', () => {
  const { router, sent, letters } = route(true, new Set(['bounced']));
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'vote', body: new Uint8Array() } as const;
  router.learn(0, 2, 'd');
  router.receive('b', message);
  router.receive('b', { ...message, ask: { question: 1, timeoutMs: 1_000 } });
  expect(sent).toMatchObject([
    { ...message, epoch: 2 },
    { type: 'refusal', question: 1 },
  ]);
  expect(letters).toMatchObject([{ name: 'vote', reason: 'lost' }]);
  expect(router.counts()).toMatchObject({ received: 2, forwarded: 1, deadLettered: 1, returned: 0 });
});

it('a probe is not answered while some messages could not be returned', () => {
  const full = new Set<NodeMessage['type']>(['bounced']);
  const { router, sent } = route(true, full);
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'first', body: new Uint8Array() } as const;
  router.setLocal(0, { epoch: 1, phase: 'activating' });
  router.receive('b', message);
  router.probe('b', { type: 'probe', partition: 0, probe: 1 });
  expect(sent).toEqual([]);
  full.clear();
  router.probe('b', { type: 'probe', partition: 0, probe: 1 });
  expect(sent).toMatchObject([{ type: 'bounced', message }, { type: 'probed' }]);
});

it('an ask that a node has returned does not fail when that node leaves', async () => {
  const { asks, router, sent } = route();
  router.learn(0, 1, 'b');
  const asked = router.ask('job', 'j', 'read', null, 1_000).catch((error: unknown) => error);
  const [message] = sent;
  if (message?.type !== 'entity' || message.ask === undefined) throw new Error('no question was sent');
  router.bounced('b', { type: 'bounced', message, epoch: 1, owner: null });
  asks.nodeLost('b');
  router.forget('b');
  router.learn(0, 2, 'c');
  expect(sent.at(-1)).toMatchObject({ type: 'entity', epoch: 2, ask: message.ask });
  asks.answered(message.ask.question, 'read');
  expect(await asked).toBe('read');
});

it('a message that arrives before the database has confirmed that its partition is ours waits for that', () => {
  const { router, sent, received } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 5, name: 'first', body: new Uint8Array() } as const;
  router.learn(0, 4, 'b');
  router.receive('b', message);
  router.setLocal(0, { epoch: 5, phase: 'activating' });
  router.receive('b', { ...message, name: 'second' });
  router.setLocal(0, { epoch: 5, phase: 'active' });
  expect(received).toEqual(['first', 'second']);
  expect(sent).toEqual([]);
});

it('messages that wait for an expected partition are returned when another node gets it', () => {
  const { router, sent } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 5, name: 'read', body: new Uint8Array() } as const;
  router.receive('b', { ...message, ask: { question: 1, timeoutMs: 1_000 } });
  router.learn(0, 6, 'c');
  expect(sent).toMatchObject([{ type: 'bounced', message: { name: 'read', ask: { question: 1 } }, epoch: 6, owner: 'c' }]);
});

it('a message for a partition whose lease has ended here is returned', () => {
  const { router, sent } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 5, name: 'late', body: new Uint8Array() } as const;
  router.setLocal(0, { epoch: 5, phase: 'active' });
  router.setLocal(0, null);
  router.receive('b', message);
  expect(sent).toMatchObject([{ type: 'bounced', message, epoch: 5, owner: null }]);
});

describe('a message in transit to a node that was declared dead', () => {
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'old', body: new Uint8Array() } as const;

  it('is not accepted back from that node later, which would reorder it', () => {
    const { router, sent, letters } = route();
    router.learn(0, 1, 'b');
    router.tell('job', 'j', 'old', null);
    router.forget('b');
    router.learn(0, 2, 'c');
    router.tell('job', 'j', 'new', null);
    router.bounced('b', { type: 'bounced', message, epoch: 2, owner: 'c' });
    expect(sent).toMatchObject([
      { name: 'old', epoch: 1 },
      { name: 'new', epoch: 2 },
    ]);
    expect(letters).toMatchObject([{ name: 'old', reason: 'lost' }]);
    expect(router.counts()).toMatchObject({ sent: 2, forwarded: 1, deadLettered: 1, waiting: 0 });
  });

  it('does not wait there for a partition that the node was about to take', () => {
    const { router, sent, life: incarnation } = route();
    incarnation.isOver = true;
    router.receive('b', message);
    expect(sent).toMatchObject([{ type: 'bounced', message: { name: 'old' } }]);
    expect(router.counts()).toMatchObject({ returned: 1, waiting: 0 });
  });

  it('is a dead letter there if it is lost while being returned', () => {
    const { router, sent, letters } = route();
    router.learn(0, 2, 'c');
    router.receive('b', message);
    router.lost(sent);
    expect(letters).toMatchObject([{ name: 'old', reason: 'lost' }]);
    expect(router.counts()).toMatchObject({ received: 1, returned: 0, deadLettered: 1 });
  });

  it.each(['before', 'after'])('is not forwarded by that node when it arrived %s the node learned of its death', (when) => {
    const { router, sent, letters, life: incarnation } = route(true, new Set(['bounced']));
    router.setLocal(0, { epoch: 1, phase: 'activating' });
    if (when === 'before') router.receive('b', message);
    incarnation.isOver = true;
    router.died();
    router.setLocal(0, null);
    if (when === 'after') router.receive('b', message);
    incarnation.isOver = false;
    router.learn(0, 2, 'c');
    expect(sent).toEqual([]);
    expect(letters).toMatchObject([{ name: 'old', reason: 'lost' }]);
  });
});
