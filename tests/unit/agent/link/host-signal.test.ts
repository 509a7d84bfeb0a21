import { EventEmitter } from 'node:events';
import { writeFileSync } from 'node:fs';

import { expect, it } from 'vitest';

import { WorkerLease } from '#agent/attempt/worker-lease.ts';
import { hostSignalWait } from '#agent/link/host-signal.ts';
import { realHost } from '#runtime/host.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { fence, openScene, run, vote } from './scene.ts';

it('a program that ends just before its agent is signalled is handed back, and an earlier one counts', async () => {
  let signalled = Promise.resolve(true);
  const { session, events, reported, attempts, pass } = await openScene({ more: { isLastRun: true, awaitHostSignal: () => signalled } });
  events.onOpen({ resumed: false });
  // Without checkpoints, the stopping agent would release them before their programs end.
  for (const seq of [1, 2, 3]) await events.onMessage({ ...run(seq), checkpoint: { everySeconds: 60 } });
  await pass(50);
  attempts[0]?.onCollect?.();
  await pass(50);
  signalled = session.handBack(undefined, { timeoutMs: 5_000 }).then(() => true);
  await Promise.all(attempts.map(async ({ confirmEnd }) => confirmEnd?.()));
  session.failed({ fence: fence(3), job: run(3).job, shard: 0, reason: 'the program ended with SIGTERM' });
  for (const seq of [2, 1]) session.finished({ vote: vote(seq) });
  const released = [3, 2].map((seq) => ({ type: 'attemptReleased', fence: fence(seq), reason: 'its agent was stopped' }));
  await expect.poll(() => reported).toMatchObject([...released, vote(1)]);
});

it.each([true, false])('the reply of a leased worker is sent only if it is confirmed: %s', async (counts) => {
  const sent: string[] = [];
  const lease = new WorkerLease({
    fence: fence(1),
    terms: { ms: 0, idleMs: 1 },
    now: () => 0,
    after: () => ({ cancel: () => undefined }),
    send: ({ type }) => void sent.push(type),
    confirm: () => Promise.resolve(counts),
  });
  void lease.next();
  lease.call({ call: 1, input: new Uint8Array() });
  lease.reply(new Uint8Array(), 1);
  expect(await lease.next()).toBeNull();
  expect(sent.includes('reply')).toBe(counts);
});

it.each([
  ['echo 7 RUNNING', true],
  ['echo 17 RUNNING; echo 7 COMPLETING', false],
  ['exit 1', false],
])('after Slurm’s SIGCONT, a result counts only if the job still runs, without any SIGTERM or delay: %s', async (script, counts) => {
  const [PATH, signals] = [await temporaryFolder('squeue'), new EventEmitter()];
  writeFileSync(`${PATH}/squeue`, `#!/bin/sh\n${script}`, { mode: 0o755 });
  const confirm = hostSignalWait(realHost(), { warn() {} }, { PATH, SLURM_JOB_ID: '7' }, signals);
  let isStopped = false;
  signals.on('SIGTERM', () => (isStopped = true));
  expect(await confirm?.(0)).toBe(true);
  signals.emit('SIGCONT');
  expect([await confirm?.(0), isStopped]).toEqual([counts, !counts]);
});
