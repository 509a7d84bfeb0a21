import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import type { Sequence } from '#agent/inference/llama-cpp/sequence.ts';
import { SequencePool } from '#agent/inference/llama-cpp/sequence-pool.ts';

/** A pool whose sequences have all been used, in this order of their ids, and hold so many tokens each. */
async function usedPool(order: readonly number[], held: number): Promise<() => Promise<number>> {
  const made: Sequence[] = [];
  const getSequence = (): Sequence => {
    const sequence = { tokens: [], length: held, truncateTo: async () => {} };
    made.push(sequence as unknown as Sequence);
    return sequence as unknown as Sequence;
  };
  const pool = new SequencePool(getSequence, order.length);
  const acquire = async (): Promise<number> => made.indexOf((await pool.acquire([1, 2] as Token[], 'tenant', false)).sequence);
  for (const _ of order) await acquire();
  for (const id of order) pool.release(made[id] as Sequence); // as many were made
  return acquire;
}

const ORDER = [5, 0, 7, 2, 4, 1, 6, 3];

it('gives streams that run at once sequences without a gap between their ids', async () => {
  const acquire = await usedPool(ORDER, 100);
  expect([await acquire(), await acquire(), await acquire(), await acquire()]).toEqual([5, 4, 6, 7]);
});

it('evicts no long prompt to close a gap, and among long prompts the least recently used', async () => {
  const acquire = await usedPool(ORDER, 1_000);
  expect([await acquire(), await acquire(), await acquire(), await acquire()]).toEqual(ORDER.slice(0, 4));
});

it('only the next request of a chat waits for a sequence that computes its likelihoods, and finds its prefix cached', async () => {
  const chat = Array.from({ length: 40 }, (_, token) => token as Token);
  const opened = [chat, [], [], []].map((tokens) => ({ tokens, length: tokens.length, truncateTo: async () => {} }));
  const pool = new SequencePool(() => opened.shift() as unknown as Sequence, opened.length);
  const { sequence } = await pool.acquire(chat, 'tenant', false);
  const likelihoods = Promise.withResolvers<void>();
  void pool.releaseAfter(sequence, likelihoods.promise);
  const nextPrompt = pool.acquire([...chat, ...chat], 'tenant', false);
  expect((await pool.acquire(chat.toReversed(), 'tenant', false)).cached).toBe(0);
  expect((await pool.acquire(chat, 'another tenant', false)).cached).toBe(0);
  likelihoods.resolve();
  expect(await nextPrompt).toEqual({ sequence, cached: chat.length, shared: chat.length });
});

it('an interactive request does not wait for the likelihoods of a flex request, and a flex request does', async () => {
  const chat = Array.from({ length: 40 }, (_, token) => token as Token);
  const opened = [chat, [], []].map((tokens) => ({ tokens, length: tokens.length, truncateTo: async () => {} }));
  const pool = new SequencePool(() => opened.shift() as unknown as Sequence, opened.length);
  const acquire = (canWait: boolean) =>
    pool.acquire(chat, 'tenant', false, { reading: { canWait, cancelled: new AbortController().signal } });
  const { sequence } = await acquire(true);
  const likelihoods = Promise.withResolvers<void>();
  void pool.releaseAfter(sequence, likelihoods.promise, true);
  const flex = acquire(true);
  expect((await acquire(false)).sequence).not.toBe(sequence);
  likelihoods.resolve();
  expect((await flex).sequence).toBe(sequence);
});

it('a chat keeps its sequence when a long reply is dropped, and a chat that shares half of its prompt takes another', async () => {
  const held = Array.from({ length: 400 }, (_, token) => token as Token);
  const opened = [held, [], []].map((tokens) => ({ tokens, length: tokens.length, truncateTo: async () => {} }));
  const pool = new SequencePool(() => opened.shift() as unknown as Sequence, opened.length);
  const { sequence } = await pool.acquire(held.slice(0, 100), 'tenant', false);
  pool.release(sequence);
  expect((await pool.acquire(held.with(50, 0 as Token), 'tenant', false)).sequence).not.toBe(sequence);
  expect((await pool.acquire(held.with(96, 0 as Token), 'tenant', false)).sequence).toBe(sequence);
});
