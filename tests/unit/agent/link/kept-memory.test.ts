import { expect, it } from 'vitest';

import { type SuspendedAttempt, toRelease } from '#agent/link/kept-memory.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { MIB } from '#contract/primitives.ts';

const kept = (mib: number, ranMs: number): SuspendedAttempt => ({ bytes: mib * MIB, ranMs, suspendedMs: 0, gpus: [] });
/** The second has run longer, but has less progress per byte. */
const TWO = [kept(100, 10), kept(400, 20)];

function released(attempts: SuspendedAttempt[], vitals: Partial<Vitals>, freeMiB: number | null = null, totalMiB = 10_000): number[] {
  const gpus = [{ memoryBytes: 100 }, { memoryBytes: 100 }] as Capabilities['gpus'];
  const machine = { gpus, memoryBytes: totalMiB * MIB, freeBytes: freeMiB && freeMiB * MIB };
  return toRelease(attempts, { ...machine, vitals: { ...UNKNOWN_VITALS, owner: 'present', ...vitals } }).map(({ attempt }) =>
    attempts.indexOf(attempt),
  );
}

it.each([
  [1_000, 10_000, []],
  [999, 10_000, [1]],
  [600, 10_000, [1]],
  [599, 10_000, [1, 0]],
  [256, 1_000, []],
  [255, 1_000, [1]],
  [4_096, 100_000, []],
  [4_095, 100_000, [1]],
  [null, 10_000, []],
])('with %s of %s MiB free, a present user gets the memory of %j', (freeMiB, totalMiB, expected) => {
  expect(released(TWO, {}, freeMiB, totalMiB)).toEqual(expected);
  expect(released(TWO, { owner: 'away' }, freeMiB, totalMiB)).toEqual([]);
});

it.each([
  [89, 119_999, []],
  [90, 0, [0]],
  [49, 120_000, []],
  [50, 120_000, [0]],
  [null, 119_999, []],
  [null, 120_000, [0]],
])('with %s percent of its GPU in use after %s ms, a present user gets that of %j', (used, suspendedMs, expected) => {
  const attempts = [{ ...kept(1, 1), suspendedMs, gpus: [1] }, ...TWO];
  expect(released(attempts, { gpuUsedBytes: [100, used] })).toEqual(expected);
  expect(released(attempts, { gpuUsedBytes: [100, used], owner: 'away' })).toEqual([]);
});

it.each([
  [500, []],
  [499, [1]],
  [100, [1]],
  [99, [1, 0]],
  [0, [1, 0, 2]],
])('the strictest limit, %s MiB, releases %j even without a user', (suspendedMemoryMiB, expected) => {
  const limits = [{ suspendedMemoryMiB: 600 }, { cores: 1 }, { suspendedMemoryMiB }];
  expect(released([...TWO, kept(0, 1)], { owner: 'away', limits })).toEqual(expected);
});
