import { expect, it } from 'vitest';

import { lacksProgram, mayBeMachineFault } from '#actors/services/scheduling/job-rules.ts';
import { afterResult, type FaultView, NEW_MACHINE, planFaults } from '#actors/services/scheduling/machine-faults.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

const MINUTE = 60_000;
const specOf = (fields = {}) => JobSpec.parse({ version: 1, name: 'solve', run: ['solver'], shards: { count: 1 }, ...fields });

it.each([{ network: { allow: ['example.com:443'] } }, { secrets: ['TOKEN'] }])(
  'work with %j repeats only with retries, or if it never started',
  (access) => {
    const started = { reason: 'the program ended with exit code 127; its stderr ends: the command "x" was not found: ' };
    const unstarted = [
      { reason: '', failure: { cause: 'other', message: '', startError: 'EACCES' } },
      { reason: 'the command "solver" was not found: it must be installed on the machine, in /usr/bin or /usr/local/bin' },
    ] as const;
    expect([started, ...unstarted].map((failure) => mayBeMachineFault(specOf(access), failure))).toEqual([false, true, true]);
    expect(mayBeMachineFault(specOf({ ...access, maxFailures: 2 }), started)).toBe(true);
  },
);

it('an exceeded limit is not the fault of a machine, and a long run is not tried on every machine', () => {
  expect(mayBeMachineFault(specOf(), { reason: '', failure: { cause: 'limit', message: '' } })).toBe(false);
  expect([10, 11].map((seconds) => lacksProgram({}, { reason: 'the program ended with exit code 127', seconds }))).toEqual([true, false]);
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
