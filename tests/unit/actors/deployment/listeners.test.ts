import { EventEmitter } from 'node:events';

import { expect, it } from 'vitest';

import { ask, defineActor, protocol } from '#sdk/actors.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

const Member = protocol('member', { run: ask<void, unknown>() });

/** Each entity runs the function of its id. */
async function members(work: Readonly<Record<string, () => unknown>>) {
  const logged: string[] = [];
  const member = defineActor({ protocol: Member, start: (_, { id }) => ({ run: () => work[id]?.() }) });
  const grid = await deployForTest({ member }, { log: (text) => void logged.push(text) });
  return { run: (id: string) => grid.get(Member, id).run(), logged };
}

it('crashes the entity that has added a failing listener, and not the one that emits', async () => {
  const bus = new EventEmitter();
  const heard: string[] = [];
  const { run, logged } = await members({
    faulty: () => void bus.on('news', () => JSON.parse('{')),
    sound: () => void bus.on('news', (text: string) => heard.push(text)),
    publisher: () => bus.emit('news', 'hello'),
  });
  await run('faulty');
  await run('sound');
  expect([await run('publisher'), heard, logged]).toEqual([
    true,
    ['hello'],
    [expect.stringContaining('crashed between turns: SyntaxError')],
  ]);
});

it('lets an entity list and remove its listeners, and catch their errors', async () => {
  const bus = new EventEmitter();
  let calls = 0;
  const count = (): void => void (calls += 1);
  const { run } = await members({
    one() {
      const listed = bus.on('a', count).once('b', count).prependOnceListener('c', count).listeners('c');
      bus.off('a', count).off('b', count);
      for (const event of 'abcc') bus.emit(event);
      const left = bus.eventNames();
      expect(() => bus.on('d', () => JSON.parse('{')).emit('d')).toThrow(SyntaxError);
      return [listed[0] === count, left, calls];
    },
  });
  expect(await run('one')).toEqual([true, [], 1]);
});

it.for([
  ['function', () => JSON.parse('{')],
  ['object', { handleEvent: () => JSON.parse('{') }],
] as const)('crashes the entity that has added a failing %s to an EventTarget, and not the one that dispatches', async ([, listener]) => {
  const bus = new EventTarget();
  const heard: boolean[] = [];
  const { run, logged } = await members({
    faulty: () => bus.addEventListener('news', listener),
    sound: () =>
      bus.addEventListener('news', function (this: unknown) {
        heard.push(this === bus);
      }),
    publisher: () => bus.dispatchEvent(new Event('news')),
  });
  await run('faulty');
  await run('sound');
  expect([await run('publisher'), heard, logged]).toEqual([true, [true], [expect.stringContaining('crashed between turns: SyntaxError')]]);
});

it('adds a listener to an EventTarget once, and removes it by name, by signal or after one event', async () => {
  const bus = new EventTarget();
  const heard: string[] = [];
  const hear = (event: Event): void => void heard.push(event.type);
  bus.addEventListener('e', hear);
  const { run } = await members({
    one() {
      const controller = new AbortController();
      for (const type of 'aabe') bus.addEventListener(type, hear);
      bus.addEventListener('c', hear, { signal: controller.signal });
      bus.addEventListener('d', hear, { once: true });
      bus.removeEventListener('b', hear);
      controller.abort();
      for (const type of 'abcdde') bus.dispatchEvent(new Event(type));
      return heard;
    },
  });
  expect(await run('one')).toEqual(['a', 'd', 'e']);
});
