import { describe, expect, it } from 'vitest';

import { defineActor } from '#runtime/actor/actor.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Admission } from '#runtime/actor/ref.ts';
import { createSystem } from '#runtime/actor/system.ts';
import type { NodeMessage } from '#runtime/cluster/node-message.ts';
import { createPendingAsks } from '#runtime/cluster/pending-asks.ts';
import { createRemoteActors } from '#runtime/cluster/remote-actors.ts';
import { GridError } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const EchoProtocol = protocol('echo', { say: tell<string>(), repeat: ask<string, string>() });

/** An actor on a node `b`, and the link to there. */
function remote() {
  const host = virtualHost(1);
  const system = createSystem({ name: 'a', host });
  const asks = createPendingAsks(host);
  const sent: NodeMessage[] = [];
  const dropped: unknown[] = [];
  const link = { send: (): Admission => 'accepted' };
  const actors = createRemoteActors({
    me: 'a',
    host,
    system,
    asks,
    peers: {
      send(_node, message) {
        const admission = link.send();
        if (admission === 'accepted') sent.push(message);
        return admission;
      },
    },
    protocols: [],
    onFault: () => undefined,
    onDropped: (_node, error) => dropped.push(error),
  });
  return { host, system, asks, link, sent, dropped, actors, echo: actors.on('b', 'echo', EchoProtocol) };
}

it('a slow reply from a remote actor does not delay later asks', async () => {
  const { host, system, sent, echo } = remote();
  const answers = Promise.allSettled([echo.repeat('slow', { timeoutMs: 1_000 }), echo.repeat('quick', { timeoutMs: 1_000 })]);
  echo.say('word');
  await host.settle();
  expect(sent.flatMap((message) => (message.type === 'actor' ? [message.name] : []))).toEqual(['repeat', 'repeat', 'say']);
  await host.advance(1_000);
  await answers;
  await system.shutdown();
});

describe('a full link to a live coordinator', () => {
  it('refuses only the ask that found it full', async () => {
    const { host, system, asks, link, sent, echo } = remote();
    const first = echo.repeat('first', { timeoutMs: 1_000 });
    await host.settle();
    link.send = () => 'full';
    const second = echo.repeat('second', { timeoutMs: 1_000 }).catch((error: unknown) => error);
    await host.settle();
    expect(await second).toMatchObject({ code: 'MAILBOX_FULL' });
    const question = sent.flatMap((message) => (message.type === 'actor' && message.ask !== undefined ? [message.ask.question] : []))[0];
    asks.answered(question ?? 0, 'first');
    await host.settle();
    expect(await first).toBe('first');
    await system.shutdown();
  });

  it('reports the tells that it drops', async () => {
    const { host, system, link, dropped, echo } = remote();
    link.send = () => 'full';
    echo.say('lost');
    await host.settle();
    expect(dropped).toMatchObject([{ code: 'MAILBOX_FULL', message: expect.stringContaining("'say'") }]);
    await system.shutdown();
  });
});

it('a remote actor stays reachable after a message that the link cannot carry', async () => {
  const { host, system, link, sent, dropped, echo } = remote();
  link.send = () => {
    throw new GridError('TOO_LARGE', 'too large');
  };
  echo.say('too much');
  await host.settle();
  link.send = () => 'accepted';
  echo.say('small');
  await host.settle();
  expect(dropped).toMatchObject([{ code: 'TOO_LARGE' }]);
  expect(sent.at(-1)).toMatchObject({ type: 'actor', name: 'say' });
  await system.shutdown();
});

it('an ask that cannot be decoded is refused, and does not end the session', async () => {
  const { host, system, sent, actors } = remote();
  const echo = system.spawn({
    id: 'echo',
    restart: 'temporary',
    actor: defineActor({ protocol: EchoProtocol, start: () => ({ say: () => undefined, repeat: (text) => text }) }),
  });
  actors.publish('echo', echo, EchoProtocol);
  // As a newer coordinator might, it sends the ref of an actor whose protocol is unknown here.
  const body = actors.codec.encode(new Map([['$actor', { node: 'b', name: 'x', protocol: 'newer' }]]));
  actors.receive('b', { type: 'actor', to: 'echo', name: 'repeat', body, ask: { question: 7, timeoutMs: 1_000 } });
  await host.settle();
  expect(sent.at(-1)).toMatchObject({ type: 'refusal', question: 7 });
  await system.shutdown();
});
