import { randomInt } from 'node:crypto';

/** Each run of `npm run test:full` draws a new seed, and prints it. A second try and `--resume` keep it. */
export const RUN_SEED = Number(process.env['TEST_SEED'] ?? randomInt(1e6, 1e9));

const seconds = process.env['TEST_FAULT_SECONDS'];
/** The time for each test of repeated random faults. Undefined: the test injects all of its faults. */
export const FAULT_BUDGET_MS = seconds === undefined ? undefined : Number(seconds) * 1_000;

/** Yields the faults until the budget is used, and at least one. */
export function* withinBudget<T>(faults: Iterable<T>): Generator<T> {
  const end = performance.now() + (FAULT_BUDGET_MS ?? Infinity);
  for (const fault of faults) {
    yield fault;
    if (performance.now() >= end) return;
  }
}
