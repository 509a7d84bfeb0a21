import { expect, it } from 'vitest';

import { Turns } from '#agent/inference/http-engine/turns.ts';

it('starts requests in their order while they fit, runs an oversized one alone, and skips a cancelled one', async () => {
  const turns = new Turns(10);
  const { signal } = new AbortController();
  const cancelled = new AbortController();
  const order: string[] = [];
  const take = (name: string, size: number, own = signal) => turns.take(size, own).then((turn) => (order.push(name), turn));
  const first = await take('first', 6);
  const [left, second, huge, small] = [take('left', 5, cancelled.signal), take('second', 4), take('huge', Infinity), take('small', 1)];
  cancelled.abort();
  await expect(left).rejects.toThrow('aborted');
  (await second)[Symbol.dispose]();
  expect(order).toEqual(['first', 'second']);
  first[Symbol.dispose]();
  const alone = await huge;
  expect(order).toEqual(['first', 'second', 'huge']);
  alone[Symbol.dispose]();
  await small;
});
