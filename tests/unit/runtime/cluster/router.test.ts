import { describe, expect, it } from 'vitest';

import type { NodeMessage } from '#runtime/cluster/node-message.ts';
import { createPendingAsks } from '#runtime/cluster/pending-asks.ts';
import { createRouter, type EntityDeadLetter } from '#runtime/cluster/router.ts';
import { GridError } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

/** A router with one partition, whose link takes no message that is named `huge`, and none of a type that is in `full`. */
function route(isUp = true, full = new Set<NodeMessage['type']>()) {
  const host = virtualHost(1);
  const asks = createPendingAsks(host);
  const sent: NodeMessage[] = [];
  const heard: string[] = [];
  const letters: EntityDeadLetter[] = [];
  const answers = new Map<string, unknown>();
  const life = { isOver: false };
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
            heard.push(name);
            return 'accepted';
          },
          ask: async (_id, name) => answers.get(name),
        },
      ],
    ]),
    codec: { encode: (value) => (value === 'long' ? new Uint8Array(1) : new Uint8Array()), decode: () => null },
    isHeld: () => true,
    isDead: () => life.isOver,
    onDeadLetter: (letter) => letters.push(letter),
  });
  return { host, asks, router, sent, heard, letters, answers, life };
}

describe('a message that cannot be delivered or carried', () => {
  it('holds nobody up that waits behind it: its partition stood still for good, and heard what was before it twice', () => {
    const { router, heard, letters } = route();
    for (const name of ['first', 'unknown', 'last']) router.tell('job', 'j', name, null);
    for (const phase of ['activating', 'active'] as const) router.setLocal(0, { epoch: 1, phase });
    router.flush();
    expect(heard).toEqual(['first', 'last']);
    expect(letters).toMatchObject([{ name: 'unknown', reason: 'unfit' }]);
  });

  it('is a dead letter with its reason, and refuses who asked', async () => {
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

it('an answer that no link carries refuses who asked: it ended the process', async () => {
  const { host, router, sent, answers } = route();
  answers.set('list', 'long');
  router.setLocal(0, { epoch: 1, phase: 'active' });
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'list', body: new Uint8Array() } as const;
  router.receive('b', { ...message, ask: { question: 7, timeoutMs: 1_000 } });
  await host.settle();
  expect(sent).toMatchObject([{ type: 'refusal', question: 7, code: 'TOO_LARGE' }]);
});

it('what waited for the owner of old goes on from there when who sent it is out of reach: votes were lost without a word', () => {
  const { router, sent } = route(false);
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'vote', body: new Uint8Array() } as const;
  router.setLocal(0, { epoch: 1, phase: 'activating' });
  router.receive('b', message);
  router.setLocal(0, null);
  router.learn(0, 2, 'd');
  expect(sent).toMatchObject([{ ...message, epoch: 2 }]);
});

it('a question that waited for the owner of old goes back to who asked: sent on from there, its answer reached another question', () => {
  const { router, sent } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'cancel', body: new Uint8Array() } as const;
  const ask = { question: 1, timeoutMs: 1_000 };
  router.setLocal(0, { epoch: 1, phase: 'activating' });
  router.receive('b', { ...message, ask });
  router.receive('c', message);
  expect(sent).toEqual([]);
  // `c` has heard of a newer owner. What it sends there now would come before what still waits here.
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

it('what was sent to the owner of old is waited for though there is no room to ask for it: the next message came before it', () => {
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

it('what comes to the owner of old goes on from there when there is no room to send it back: it was lost without a word', () => {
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

it('who asks whether all came back hears nothing while some of it had no room: what it sent later came before that', () => {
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

it('a question that a node sends back does not end with it: it waited here, and failed when that node left in order', async () => {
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

it('what comes before the database has answered that a partition is ours waits for it: it went back, and came after what was sent later', () => {
  const { router, sent, heard } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 5, name: 'first', body: new Uint8Array() } as const;
  router.learn(0, 4, 'b');
  router.receive('b', message);
  router.setLocal(0, { epoch: 5, phase: 'activating' });
  router.receive('b', { ...message, name: 'second' });
  router.setLocal(0, { epoch: 5, phase: 'active' });
  expect(heard).toEqual(['first', 'second']);
  expect(sent).toEqual([]);
});

it('what waits for a partition that never came goes back when it is another node’s', () => {
  const { router, sent } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 5, name: 'read', body: new Uint8Array() } as const;
  router.receive('b', { ...message, ask: { question: 1, timeoutMs: 1_000 } });
  router.learn(0, 6, 'c');
  expect(sent).toMatchObject([{ type: 'bounced', message: { name: 'read', ask: { question: 1 } }, epoch: 6, owner: 'c' }]);
});

it('what comes for a partition whose lease has ended here goes back: it waited, and came after what was sent later', () => {
  const { router, sent } = route();
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 5, name: 'late', body: new Uint8Array() } as const;
  router.setLocal(0, { epoch: 5, phase: 'active' });
  router.setLocal(0, null);
  router.receive('b', message);
  expect(sent).toMatchObject([{ type: 'bounced', message, epoch: 5, owner: null }]);
});

describe('a message that was on its way to a node that is taken for dead', () => {
  const message = { type: 'entity', kind: 'job', id: 'j', partition: 0, epoch: 1, name: 'old', body: new Uint8Array() } as const;

  it('is not taken back from it later: it came behind those that were sent to the next owner since', () => {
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

  it('does not wait there for a partition that was on its way to that node', () => {
    const { router, sent, life } = route();
    life.isOver = true;
    router.receive('b', message);
    expect(sent).toMatchObject([{ type: 'bounced', message: { name: 'old' } }]);
    expect(router.counts()).toMatchObject({ returned: 1, waiting: 0 });
  });

  it('is a dead letter there when it is lost on its way back', () => {
    const { router, sent, letters } = route();
    router.learn(0, 2, 'c');
    router.receive('b', message);
    router.lost(sent);
    expect(letters).toMatchObject([{ name: 'old', reason: 'lost' }]);
    expect(router.counts()).toMatchObject({ received: 1, returned: 0, deadLettered: 1 });
  });

  it.each(['before', 'after'])('is not passed on by that node when it came %s the node heard of its death', (when) => {
    const { router, sent, letters, life } = route(true, new Set(['bounced']));
    router.setLocal(0, { epoch: 1, phase: 'activating' });
    if (when === 'before') router.receive('b', message);
    life.isOver = true;
    router.died();
    router.setLocal(0, null);
    if (when === 'after') router.receive('b', message);
    life.isOver = false;
    router.learn(0, 2, 'c');
    expect(sent).toEqual([]);
    expect(letters).toMatchObject([{ name: 'old', reason: 'lost' }]);
  });
});
