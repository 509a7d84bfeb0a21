import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { ask, createSystem, defineActor, type Entity, protocol, tell, type TimerDue, virtualHost } from '#sdk/actors.ts';

const Counter = protocol('counter', {
  add: tell<number>(),
  total: ask<void, number>(),
  remind: tell<number>(),
  forget: tell(),
  crash: tell(),
  timerDue: ask<TimerDue>(),
});

async function counters({ failingTimers = 0 } = {}) {
  const host = virtualHost();
  const events: string[] = [];
  const system = createSystem({ host, onCrash: ({ error }) => events.push(String(error)) });
  const actor = defineActor({
    protocol: Counter,
    start(_context, entity: Entity<{ total: number }>) {
      const state = entity.state ?? { total: 0 };
      events.push(`start ${entity.id}`);
      return {
        async add(n) {
          state.total += n;
          await entity.save(state);
        },
        total: () => state.total,
        remind: (ms) => entity.setTimer('reminder', ms),
        forget: () => entity.cancelTimer('reminder'),
        crash() {
          state.total = -1;
          throw new Error('crash');
        },
        timerDue({ timer }) {
          if (failingTimers-- > 0) throw new Error('not now');
          events.push(`${timer} ${entity.id}`);
        },
      };
    },
  });
  const entities = await system.entities({ actor, idleMs: 1_000 });
  const total = async (id: string) => (await Promise.all([entities.get(id).total(undefined, { timeoutMs: 5_000 }), host.advance(100)]))[0];
  return { host, system, actor, events, entities, total };
}

describe('entities', () => {
  it('start at their first message, and keep only their saved state through a crash and passivation', async () => {
    const { host, events, entities, total } = await counters();
    entities.get('a/b').add(2);
    entities.get('c').add(5);
    entities.get('a/b').crash();
    await host.advance(500);
    expect([await total('a/b'), await total('c')]).toEqual([2, 5]);
    await host.advance(5_000);
    expect(await total('c')).toBe(5);
    expect(events).toEqual(['start a/b', 'start c', 'Error: crash', 'start a/b', 'start c']);
  });

  it('are started by a timer, which can be replaced and cancelled', async () => {
    const { host, events, entities } = await counters();
    entities.get('a').remind(3_000);
    entities.get('a').remind(10_000);
    entities.get('b').remind(10_000);
    entities.get('b').forget();
    await host.advance(9_999);
    expect(events).toEqual(['start a', 'start b']);
    await host.advance(101);
    expect(events.slice(2)).toEqual(['start a', 'reminder a']);
  });

  it('get a near timer in time while a distant one is set', async () => {
    const { host, events, entities } = await counters();
    entities.get('a').remind(3_600_000);
    await host.advance(5_000);
    entities.get('b').remind(50);
    await host.advance(150);
    expect(events.filter((event) => event.startsWith('reminder'))).toEqual(['reminder b']);
  });

  it('get a timer again after its handler crashed', async () => {
    const { host, events, entities } = await counters({ failingTimers: 1 });
    entities.get('a').remind(10);
    await host.advance(5_000);
    expect(events.filter((event) => !event.startsWith('start'))).toEqual(['Error: not now', 'reminder a']);
  });

  it('refuse a delay or an idle time that is not a number, and a second kind of one name', async () => {
    const { host, system, actor, events, entities } = await counters();
    entities.get('a').remind(Number.NaN);
    await host.settle();
    expect(events).toContain("RangeError: the timer 'reminder' needs a finite delay, not NaN");
    await expect(system.entities({ actor, idleMs: 0 })).rejects.toThrow('idleMs');
    await expect(system.entities({ actor })).rejects.toThrow('entities-counter');
  });

  it('reach those of another kind, and an ask that would close a cycle is refused with their names', async () => {
    const { host, system, actor, total } = await counters();
    const Relay = protocol('relay', { pass: ask<string[], number>() });
    const soon = { timeoutMs: 5_000 };
    const relays = await system.entities({
      actor: defineActor({
        protocol: Relay,
        start: (_context, entity: Entity<never>) => ({
          async pass([next, ...rest]) {
            if (next !== undefined) return entity.get(Relay, next).pass(rest, soon);
            const before = await entity.get(actor.protocol, entity.id).total(undefined, soon);
            entity.get(actor.protocol, entity.id).add(2);
            return before;
          },
        }),
      }),
    });
    const pass = async (ids: string[]) => (await Promise.all([relays.get('a').pass(ids, soon), host.advance(100)]))[0];
    await expect(pass(['b', 'a'])).rejects.toMatchObject({
      code: 'ASK_CYCLE',
      message: expect.stringContaining('relay/b → relay/a → relay/b'),
    });
    expect([await pass(['b', 'c']), await pass(['c']), await total('c')]).toEqual([0, 2, 4]);
  });

  it('cannot ask one that they have sent a tell in the same turn, as in a deployment', async () => {
    const { host, system, actor } = await counters();
    const soon = { timeoutMs: 5_000 };
    const senders = await system.entities({
      actor: defineActor({
        protocol: protocol('sender', { send: ask<string, number | string>() }),
        start: (_context, entity: Entity<never>) => ({
          send(asked) {
            entity.get(actor.protocol, 'told').add(2);
            return entity.get(actor.protocol, asked).total(undefined, soon).catch(String);
          },
        }),
      }),
    });
    const [replies] = await Promise.all([Promise.all(['other', 'told'].map((id) => senders.get('a').send(id, soon))), host.advance(100)]);
    expect(replies).toEqual([0, expect.stringContaining("cannot ask counter/told 'total' after a tell")]);
  });

  it('leave no timer behind at shutdown', async () => {
    const { host, system, entities } = await counters();
    entities.get('a').remind(60_000);
    await host.settle();
    await Promise.all([system.shutdown(), host.settle()]);
    expect([host.pendingTimers, entities.get('a').add(1)]).toEqual([0, 'closed']);
  });
});

it('the example prints what the guide shows', () => {
  const printed = execFileSync(process.execPath, ['--conditions=corpgrid-source', 'examples/actors/carts.js'], {
    cwd: ROOT,
    encoding: 'utf8',
  });
  expect(printed).toContain('cart 1 expired');
  expect(readFileSync(path.join(ROOT, 'docs/programs/local-actors.md'), 'utf8')).toContain(`\`\`\`\n${printed}\`\`\``);
});

it('the example of tickets passes its own test in virtual time', () => {
  const args = ['--conditions=corpgrid-source', '--test-reporter=tap', 'examples/tickets/tickets.test.js'];
  expect(execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' })).toContain('# pass 1');
});
