import { describe, expect, it } from 'vitest';

import { FairQueue } from '#actors/model-pool/fair-queue.ts';

/** Serves the next request of a key. */
function next(queue: FairQueue<string>, key: string): string | undefined {
  const [item] = queue.itemsOf(key);
  if (item !== undefined) queue.take(key, item);
  return item;
}

describe('the fair queue', () => {
  it('serves the least served key first, and each key’s requests in order', () => {
    const queue = new FairQueue<string>();
    for (const item of ['a1', 'a2', 'a3']) queue.push('a', item);
    queue.push('b', 'b1');
    queue.charge('a', 10);
    expect(queue.keys()).toEqual(['b', 'a']);
    expect([next(queue, 'b'), next(queue, 'a'), next(queue, 'a')]).toEqual(['b1', 'a1', 'a2']);
    expect(queue.size).toBe(1);
    expect(next(queue, 'b')).toBeUndefined();
  });

  it('prefers a key with fewer running requests to one that was served less', () => {
    const queue = new FairQueue<string>();
    for (const key of ['a', 'b', 'c']) queue.push(key, key);
    queue.charge('b', 10);
    queue.charge('c', 20);
    expect(queue.keys(new Map([['a', 2]]))).toEqual(['b', 'c', 'a']);
  });

  it('serves a higher priority before other requests of its key, but not before other keys', () => {
    const queue = new FairQueue<string>();
    queue.push('a', 'a1');
    queue.push('a', 'a2', 1);
    queue.push('a', 'a3');
    queue.push('a', 'a4', 1);
    queue.push('b', 'b1');
    expect(queue.keys()).toEqual(['a', 'b']);
    expect(['a', 'a', 'a', 'a'].map((key) => next(queue, key))).toEqual(['a2', 'a4', 'a1', 'a3']);
  });

  it('starts a new key at the level of the waiting keys, with no bonus for idle time', () => {
    const queue = new FairQueue<string>();
    queue.push('a', 'a1');
    queue.charge('a', 1_000);
    queue.push('b', 'b1');
    expect(queue.served('b')).toBe(999);
    queue.charge('b', 2);
    expect(queue.keys()).toEqual(['a', 'b']);
  });

  it('gives a new key no bonus when the queue is empty', () => {
    const queue = new FairQueue<string>();
    queue.pass('old');
    queue.charge('old', 1_000);
    queue.push('new', 'new1');
    expect(queue.served('new')).toBe(999);
    expect(next(queue, 'new')).toBe('new1');
    queue.charge('new', 2);
    queue.pass('newer');
    queue.push('old', 'old1');
    queue.push('new', 'new2');
    expect(['old', 'new', 'newer'].map((key) => queue.served(key))).toEqual([1_000, 1_001, 1_000]);
  });

  it('drops the newest request of the longest queue to admit another key', () => {
    const queue = new FairQueue<string>();
    for (const item of ['a1', 'a2', 'a3']) queue.push('a', item);
    queue.push('b', 'b1');
    expect([queue.dropFor('a'), queue.dropFor('c'), queue.dropFor('c'), queue.dropFor('c')]).toEqual([undefined, 'a3', 'a2', undefined]);
    expect([queue.size, queue.keys().sort()]).toEqual([2, ['a', 'b']]);
  });

  it('removes a request from the middle, and becomes empty', () => {
    const queue = new FairQueue<string>();
    for (const item of ['a1', 'a2', 'a3']) queue.push('a', item);
    expect(queue.remove((item) => item === 'a2')).toBe(true);
    expect(queue.remove((item) => item === 'a2')).toBe(false);
    expect([[...queue.itemsOf('a')], queue.waiting('a'), queue.size]).toEqual([['a1', 'a3'], 2, 2]);
    next(queue, 'a');
    next(queue, 'a');
    expect(queue.keys()).toEqual([]);
    expect(queue.size).toBe(0);
  });
});
