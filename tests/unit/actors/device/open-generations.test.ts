import { expect, it } from 'vitest';

import { OpenGenerations } from '#actors/device/models/open-generations.ts';
import { GenerationProtocol, type GenerationRef } from '#actors/generation/generation.protocol.ts';
import { ModelPoolProtocol, type ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { type VirtualHost, virtualHost } from '#runtime/simulation/virtual-host.ts';
import { withSystem } from '#tests/support/actors.ts';

import { REQUEST, uuid } from '../generation/scene.ts';
import { session } from './scene.ts';

it('a completion that arrives at a device being vacated looks for another replica at once', () => {
  const reported: string[] = [];
  const open = new OpenGenerations({
    allows: () => true,
    onUse() {},
    routeOf: () => undefined,
    watch: () => () => {},
    after() {},
    now: () => 0,
  });
  const begin = (n: number): void => {
    const owner = {
      leave: (id: string) => void reported.push(`${id === uuid(n) ? n : id} leaves`),
      makeWay: () => void reported.push(`${n} makes way`),
      back: () => void reported.push(`${n} stays`),
    } as unknown as GenerationRef; // it receives no other messages in this test
    open.begin({ owner, scope: { tenant: 'acme' } }, { type: 'generate', generation: uuid(n), model: 'm', ...REQUEST }, () => true);
  };
  begin(1);
  expect(reported).toEqual([]);
  open.setMoveAdvice('leave');
  begin(2);
  expect(reported.splice(0)).toEqual(['1 leaves', '2 leaves']);
  open.setMoveAdvice('back');
  begin(3);
  expect(reported.splice(0)).toEqual(['1 stays', '2 stays']);
  open.setMoveAdvice('makeWay');
  begin(4);
  expect(reported).toEqual(['1 makes way', '2 makes way', '3 makes way', '4 makes way']);
});

/** A completion that was read for the given time, and the messages that it receives. Null: it is still being read after 300 ms. */
async function readFor(readMs: number | null): Promise<{ host: VirtualHost; open: OpenGenerations; reported: string[] }> {
  const host = virtualHost(1);
  const reported: string[] = [];
  const open = new OpenGenerations({
    allows: () => true,
    routeOf: () => undefined,
    onUse() {}, watch: () => () => {}, after: (ms, run) => host.scheduler.after(ms, run), now: () => host.clock.now(),
  }); // prettier-ignore
  const owner = { leave: () => reported.push('leave'), back: () => reported.push('back'), tokens() {} } as unknown as GenerationRef; // it receives no other messages in this test
  open.begin({ owner, scope: { tenant: 'acme' } }, { type: 'generate', generation: uuid(1), model: 'm', ...REQUEST }, () => true);
  await host.advance(readMs ?? 300);
  if (readMs !== null) open.report({ type: 'tokens', generation: uuid(1), from: 0, tokens: [1], text: 'a' });
  return { host, open, reported };
}

it.each([
  { readMs: 5, waits: 60, what: 'was read at once' },
  { readMs: 400, waits: 400, what: 'was read for long' },
  { readMs: 20_000, waits: 1_000, what: 'was read for very long' },
  { readMs: null, waits: 300, what: 'is read yet' },
])('a completion that $what waits $waits ms for a lost connection', async ({ readMs, waits }) => {
  const { host, open, reported } = await readFor(readMs);
  open.setMoveAdvice('unheard');
  await host.advance(waits - 1);
  expect(reported).toEqual([]);
  await host.advance(1);
  expect(reported).toEqual(['leave']);
});

it('the timeout restarts when a connection returns and is lost again', async () => {
  const { host, open, reported } = await readFor(100);
  open.setMoveAdvice('unheard');
  await host.advance(80);
  open.setMoveAdvice('back');
  open.setMoveAdvice('unheard');
  await host.advance(80);
  expect(reported).toEqual(['back']);
  await host.advance(20);
  expect(reported).toEqual(['back', 'leave']);
});

it.each([
  { what: 'has died at that moment or later', waits: 0, expected: [{ type: 'reattach', generation: uuid(1) }] },
  { what: 'dies when no client can resume it any more', waits: 300_000, expected: [] },
])('a retained completion that has ended is picked up when its coordinator $what', async ({ waits, expected }) => {
  await withSystem(async (stage) => {
    const { device, sent } = session(stage, {});
    const silent = Object.fromEntries([...GenerationProtocol.kinds, ...ModelPoolProtocol.kinds].map((kind) => [kind, () => {}]));
    const generation = defineActor({ protocol: GenerationProtocol, start: () => silent as unknown as Handlers<typeof GenerationProtocol> });
    const pool = defineActor({ protocol: ModelPoolProtocol, start: () => silent as unknown as Handlers<typeof ModelPoolProtocol> });
    const owner: GenerationRef = stage.system.spawn({ id: 'owner', actor: generation, restart: 'temporary', args: undefined });
    const home: ModelPoolRef = stage.system.spawn({ id: 'home', actor: pool, restart: 'temporary', args: undefined });
    const asked = { model: 'm', request: REQUEST, owner, home, receipt: false };
    for (const [n, note] of ['its note', undefined].entries())
      device.generate({ generation: uuid(n + 1), ...asked, ...(note !== undefined && { note }) });
    const counts = { promptTokens: 1, completionTokens: 0, retryable: false };
    for (const n of [1, 2])
      device.fromAgent({ message: { type: 'generationEnded', generation: uuid(n), outcome: 'stop', ...counts }, consumed() {} });
    await stage.host.settle();
    sent.length = 0;
    // As it also does after receiving the end.
    await stage.system.stop(owner);
    await stage.host.advance(waits);
    expect(sent).toEqual([]);
    await stage.system.stop(home);
    await stage.host.settle();
    expect(sent).toEqual(expected);
  });
});

it.each([
  { note: 'its note', order: 'reattach', what: 'resumed here when its client reconnects for the rest' },
  { note: undefined, order: 'cancelGeneration', what: 'cancelled, so that it does not run beside the generations that got its slot' },
])('a completion of a coordinator that died is $what', async ({ note, order }) => {
  await withSystem(async (stage) => {
    const { device, sent } = session(stage, {});
    const actor = defineActor({
      protocol: GenerationProtocol,
      start: () =>
        Object.fromEntries(GenerationProtocol.kinds.map((kind) => [kind, () => {}])) as Partial<
          Handlers<typeof GenerationProtocol>
        > as Handlers<typeof GenerationProtocol>,
    });
    const begin = (n: number): GenerationRef => {
      const owner = stage.system.spawn({ id: `owner-${n}`, actor, restart: 'temporary', args: undefined });
      device.generate({ generation: uuid(n), model: 'm', request: REQUEST, owner, receipt: false, ...(note !== undefined && { note }) });
      return owner;
    };
    const [dies, leaves] = [begin(1), begin(2)];
    await stage.host.settle();
    sent.length = 0;
    await stage.system.stop(dies);
    device.cancelGeneration(uuid(2));
    await stage.system.stop(leaves);
    await stage.host.settle();
    expect(sent).toEqual([
      { type: order, generation: uuid(1) },
      { type: 'cancelGeneration', generation: uuid(2) },
    ]);
  });
});
