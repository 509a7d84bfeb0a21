import { expect, it } from 'vitest';

import { RETURN_MS } from '#contract/exec/session.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { type JobPolicy, policyOf } from '#contract/jobs/spec/job-policy.ts';

const specOf = (fields: object = {}): JobSpec => JobSpec.parse({ version: 1, name: 'a', run: 'true', shards: { count: 1 }, ...fields });

it('gives an ordinary job, a session, a model server and its build their rows', () => {
  const specs = [specOf(), specOf({ publish: [8888] }), { ...specOf(), server: {} }, { ...specOf(), forServer: true }];
  const table: Record<keyof JobPolicy, unknown[]> = {
    isAttended: [false, true, false, false],
    needsExec: [false, true, false, false],
    savesWork: [false, true, false, false],
    mayChangeTimeLimit: [false, true, false, false],
    retry: ['repeat', 'continue', 'refuse', 'repeat'],
    interruptionBar: [null, 'session', 'server', null],
    growsMemory: [false, true, true, false],
    returnMs: [null, RETURN_MS, 0, null],
    hasCallers: [false, false, true, false],
    servesModel: [false, false, true, true],
    preemptsCallers: [false, false, true, false],
  };
  const columns = specs.map((_, n) => Object.fromEntries(Object.entries(table).map(([name, values]) => [name, values[n]])));
  expect(specs.map(policyOf)).toEqual(columns);
});

it('treats jobs with checkpoints, a network or a worker as ordinary', () => {
  for (const fields of [{ checkpoint: { everySeconds: 60 } }, { network: { grid: true } }, { worker: {} }])
    expect(policyOf(specOf(fields))).toBe(policyOf(specOf()));
});
