import { expect, it } from 'vitest';

import { lacksProgram, mayBeMachineFault } from '#actors/services/scheduling/job-rules.ts';
import { afterResult, type FaultView, NEW_MACHINE, planFaults } from '#actors/services/scheduling/machine-faults.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

const MINUTE = 60_000;
const NOT_FOUND = { cause: 'exit', message: '', exitCode: 127 } as const;
const specOf = (fields = {}) => JobSpec.parse({ version: 1, name: 'solve', run: ['solver'], shards: { count: 1 }, ...fields });

it.each([{ network: { allow: ['example.com:443'] } }, { secrets: ['TOKEN'] }])(
  'work with %j repeats only with retries, or if it never started',
  (access) => {
    const started = { failure: NOT_FOUND };
    const unstarted = { failure: { cause: 'other', message: '', startError: 'EACCES' } } as const;
    expect([started, unstarted].map((failure) => mayBeMachineFault(specOf(access), failure))).toEqual([false, true]);
    expect(mayBeMachineFault(specOf({ ...access, maxFailures: 2 }), started)).toBe(true);
  },
);

it('an exceeded limit is not the fault of a machine, and a long run is not tried on every machine', () => {
  expect(mayBeMachineFault(specOf(), { failure: { cause: 'limit', message: '' } })).toBe(false);
  expect([10, 11].map((seconds) => lacksProgram({}, { failure: NOT_FOUND, seconds }))).toEqual([true, false]);
});

it.each([
  { failures: 5, witness: NEW_MACHINE, waitMs: MINUTE },
  { failures: 2, witness: afterResult(NEW_MACHINE), waitMs: 5 * MINUTE },
  { failures: 3, witness: afterResult(NEW_MACHINE), waitMs: 720 * MINUTE },
])('up to three of $failures failures wait $waitMs ms for an absent witness', ({ failures, witness, waitMs }) => {
  const view: Omit<FaultView, 'stalledMs'> = {
    shards: Array.from({ length: failures }, (_, index) => ({
      index,
      state: 'deferred',
      failures: [{ device: 'a', lacksProgram: false }],
    })),
    machines: new Map(Object.entries({ a: { ...NEW_MACHINE, failures }, b: witness })),
    able: new Set(['a']),
    working: new Set(),
    quorum: 1,
    stopsOnFailure: false,
  };
  const rulingsAt = (stalledMs: number) => planFaults({ ...view, stalledMs }).rulings.map(({ ruling }) => ruling);
  expect(rulingsAt(waitMs - 1)).toEqual(view.shards.slice(0, 3).map(() => 'check'));
  expect(rulingsAt(waitMs)).toEqual(view.shards.map(() => 'uphold'));
});

it.each([
  ['a', 'check'],
  ['b', 'uphold'],
])('a machine does not confirm its own failure: a second one on %s leads to %s', (second, ruling) => {
  const devices = ['a', second];
  const { rulings } = planFaults({
    shards: [{ index: 0, state: 'deferred', failures: devices.map((device) => ({ device, lacksProgram: false })) }],
    machines: new Map(devices.map((device) => [device, { ...NEW_MACHINE, failures: 2 }])),
    able: new Set(['a', 'b', 'c']),
    working: new Set(),
    quorum: 1,
    stopsOnFailure: false,
    stalledMs: 0,
  });
  expect(rulings).toMatchObject([{ ruling }, { ruling }]);
});
