import { expect, it } from 'vitest';

import { DraftPlanner, type DraftOffer } from '#agent/inference/llama-cpp/drafts/draft-planner.ts';

/** Milliseconds by the rows of a batch. */
type Machine = (rows: number) => number;
const CPU: Machine = (rows) => (rows === 1 ? 14 : 17 + 5.7 * rows);
const GPU: Machine = (rows) => 10 + 0.05 * rows;

const offer = (rate: number, room = 1_000): DraftOffer => ({ chances: Array.from({ length: 31 }, (_, n) => rate ** (n + 1)), room });
const NOTHING: DraftOffer = { chances: [], room: 1_000 };

/** Runs rounds in which the chances come true, and returns the last length and the speed over that without drafts. */
function run(machine: Machine, offers: readonly DraftOffer[], { planner = new DraftPlanner(), rounds = 1_000, delaysOthers = false } = {}) {
  planner.took(offers.length, 0, machine(offers.length));
  let [length, tokens, ms] = [0, 0, 0];
  for (let round = 0; round < rounds; round++) {
    length = planner.lengthFor(offers, delaysOthers);
    const took = machine(offers.length * (length + 1));
    planner.took(offers.length, length, took);
    for (const { chances } of offers) tokens += chances.slice(0, length).reduce((sum, chance) => sum + chance, 1);
    ms += took;
  }
  return { length, gain: tokens / ms / (offers.length / machine(offers.length)) };
}

it('drafts are long while a text is copied', () => {
  const { length, gain } = run(CPU, [offer(0.99)]);
  expect(length).toBeGreaterThanOrEqual(15);
  expect(gain).toBeGreaterThan(1.9);
});

it.each([1, 2, 8, 64])('%i streams lose less than a hundredth to trials of drafts that do not pay', (streams) => {
  for (const machine of [CPU, GPU, (rows: number) => 10 * rows]) {
    for (const rate of [0, 0.2, 0.4, 0.6, 0.8]) {
      const offers = Array.from({ length: streams }, () => offer(rate));
      expect(run(machine, offers).gain).toBeGreaterThan(0.99);
    }
  }
});

it('doubtful drafts are verified only where rows are cheap', () => {
  expect(run(CPU, [offer(0.55)]).length).toBe(0);
  expect(run(GPU, [offer(0.55)]).gain).toBeGreaterThan(2);
});

it('the drafts of one stream do not slow down another', () => {
  expect(run(CPU, [offer(0.99), NOTHING]).length).toBe(0);
  expect(run(CPU, [offer(0.99)], { delaysOthers: true }).length).toBe(0);
  expect(run(GPU, [offer(0.99), NOTHING]).length).toBe(15);
  expect(run(GPU, [offer(0.99)], { delaysOthers: true }).length).toBe(31);
});

it('a draft fits into the context of every stream', () => {
  expect(run(GPU, [offer(0.99), offer(0.99, 4)]).length).toBe(3);
  expect(run(GPU, [offer(0.99, 0)]).length).toBe(0);
});

it('drafts are tried again after a time in which they did not pay', () => {
  const planner = new DraftPlanner();
  expect(run((rows) => 10 * rows ** 2, [offer(0.99)], { planner, rounds: 50 }).length).toBe(0);
  expect(run(CPU, [offer(0.99)], { planner }).gain).toBeGreaterThan(1.7);
});
