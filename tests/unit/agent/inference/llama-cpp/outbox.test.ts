import { expect, it } from 'vitest';

import { createOutbox } from '#agent/inference/llama-cpp/outbox.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

function setUp() {
  const host = virtualHost(1);
  const events: string[] = [];
  const send = createOutbox(host, (messages) => events.push(messages.map(({ type }) => type).join(' ')));
  return { host, events, send, token: (id: string) => send({ type: 'tokens', id, from: 0, ids: [1], text: 'a' }) };
}

it('sends the tokens of all streams together, after the next batch has begun', async () => {
  const { host, events, token } = setUp();
  token('a');
  token('b');
  host.scheduler.yieldThen(() => events.push('next batch'));
  await host.settle();
  expect(events).toEqual(['next batch', 'tokens tokens']);
});

it('sends any other message at once, behind the waiting tokens', async () => {
  const { host, events, send, token } = setUp();
  token('a');
  send({ type: 'accepted', id: 'b' });
  expect(events).toEqual(['tokens accepted']);
  await host.settle();
  expect(events).toHaveLength(1);
});
