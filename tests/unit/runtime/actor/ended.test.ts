import { expect, it } from 'vitest';

import { defineActor } from '#runtime/actor/actor.ts';
import { Cell } from '#runtime/actor/cell.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import { Watch } from '#runtime/actor/watch.ts';
import { withSystem } from '#tests/support/actors.ts';
import { isCollected } from '#tests/support/is-collected.ts';

const holder = defineActor({
  protocol: protocol('holder', { end: tell() }),
  start: (context, _held: object) => ({ end: () => context.stop() }),
});

/** Returns an object that only the caller references. */
function lend<T>(use: (held: object) => T): { readonly user: T; readonly held: WeakRef<object> } {
  const held = {};
  return { user: use(held), held: new WeakRef(held) };
}

it('the ref of an ended actor does not retain its arguments', async () => {
  await withSystem(async ({ host, system }) => {
    const { user: ref, held } = lend((args) => system.spawn({ id: 'a', restart: 'temporary', actor: holder, args }));
    await host.settle();
    expect(await isCollected(held)).toBe(false);
    ref.end();
    await host.settle();
    expect(await isCollected(held)).toBe(true);
    expect(ref.path).toBe('/a');
  });
});

it('an ended watch does not retain its callback', async () => {
  await withSystem(async ({ system }) => {
    const target = Cell.of(system.spawn({ id: 'a', restart: 'temporary', actor: holder, args: {} }));
    const { user: watch, held } = lend((reached) => new Watch(target, () => void reached));
    watch.begin();
    expect(await isCollected(held)).toBe(false);
    watch.end();
    expect(await isCollected(held)).toBe(true);
    watch.end();
  });
});
