import { expect, it } from 'vitest';

import { createExecs } from '#agent/link/link-execs.ts';
import { EXEC_IDLE_MS, EXEC_WAIT_MS, type ExecStep } from '#contract/exec/exec.ts';

const fence = { epoch: 1, seq: 1 };
const start = { fence, start: { session: 'a', runsAgain: true } };

/** One attempt whose commands never print anything, in a time that the test advances. */
function machine() {
  const steps: string[] = [];
  const channel = (step: ExecStep) => (steps.push(step.action), step.action === 'read' ? new Promise(() => {}) : Promise.resolve({}));
  const held = { process: { sandbox: () => ({ enter: () => channel }) }, preemption: { isSuspended: false }, runsAgain: false };
  const vitals: { limits?: object[] } = {};
  const timers = new Set<{ at: number; run: () => void }>();
  let now = 0;
  function after(ms: number, run: () => void) {
    const timer = { at: now + ms, run };
    timers.add(timer);
    return { cancel: () => void timers.delete(timer) };
  }
  function pass(ms: number): void {
    now += ms;
    for (const timer of timers) if (timer.at <= now && timers.delete(timer)) timer.run();
  }
  const attempts = { attemptOf: ({ seq }: typeof fence) => (seq === 1 ? held : undefined) };
  return { exec: createExecs(attempts as never, { vitals } as never, after, () => {}).answer, held, vitals, steps, pass };
}

it('changes nothing for a question, and refuses an attempt that is suspended or not running', async () => {
  const { exec, held } = machine();
  expect([await exec({ fence }), held.runsAgain]).toEqual([{}, false]);
  expect(await exec({ ...start, fence: { epoch: 1, seq: 2 } })).toEqual({ refusal: 'not-running' });
  held.preemption.isSuspended = true;
  expect([await exec(start), held.runsAgain]).toEqual([{ refusal: 'suspended' }, false]);
});

it('answers a long wait with pending, and hangs up on a command whose client has gone', async () => {
  const { exec, steps, pass } = machine();
  await exec(start);
  pass(EXEC_IDLE_MS - 1);
  const reading = exec({ session: 'a', step: { action: 'read', number: 0 } });
  pass(EXEC_WAIT_MS);
  expect([await reading, steps]).toEqual([{ pending: true }, ['read']]);
  pass(EXEC_IDLE_MS);
  expect([await exec({ session: 'a', step: { action: 'keep' } }), steps]).toEqual([{ refusal: 'unknown' }, ['read', 'close']]);
});

it('ends open sessions when any of the machine’s limits forbids exec', async () => {
  const { exec, vitals, steps } = machine();
  await exec(start);
  vitals.limits = [{ exec: 'allow' }, { exec: 'forbid', pool: 'office' }];
  expect([await exec({ session: 'a', step: { action: 'keep' } }), steps]).toEqual([{ refusal: 'forbidden' }, ['close']]);
});
