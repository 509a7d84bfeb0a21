import { expect, it, vi } from 'vitest';

import type { Driver, Fingerprint } from '#agent/drivers/driver.ts';
import { createDrivers, selectDrivers } from '#agent/driver-registry.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import { RUNNABLE_KINDS, type RunnableKind } from '#contract/jobs/requirements.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const context = { host: virtualHost(1), sandbox: { ...bareProcess, takesPrograms: true }, gpus: null, trialFolder: '/nowhere' };
const log = { debug() {}, info() {} };
const limits = { memoryMiB: 1, timeoutSeconds: 1, outputMiB: 1 };
const request = { modulePath: '/x', inputPath: '/x', outputPath: '/x', args: [], limits, signal: new AbortController().signal };

/** A driver whose results have this size, so that a test can tell which driver ran. */
function driverOf(kind: RunnableKind, fingerprint: Fingerprint, size = 0) {
  return { kind, fingerprint: vi.fn(async () => fingerprint), run: async () => ({ ok: true as const, seconds: 0, size }) } satisfies Driver;
}

it('every kind of job has a driver', () => {
  expect(new Set(createDrivers(context).map(({ kind }) => kind))).toEqual(new Set(RUNNABLE_KINDS));
});

it.each([
  ['every kind that works there', {}, undefined, ['wasm', 'process']],
  ['no native programs without a sandbox', { sandbox: bareProcess }, undefined, ['wasm']],
  ['only the kinds that its operator allows', {}, ['process' as const], ['process']],
])('a machine takes %s', async (_what, changed, allowed, kinds) => {
  expect((await selectDrivers(createDrivers({ ...context, ...changed }), { allowed, log })).kinds).toEqual(kinds);
});

it('a machine refuses an attempt of a kind that it does not take', async () => {
  const runner = await selectDrivers(createDrivers(context), { allowed: ['wasm'], log });
  const result = await runner.run({ ...request, kind: 'process' });
  expect(result).toEqual({ ok: false, reason: 'this machine takes no jobs of the kind process', machineFailed: true });
});

it('the first healthy driver of a kind runs its attempts, and a failed trial is logged with its cause', async () => {
  const healthy = { state: 'healthy' } as const;
  const drivers = [
    driverOf('kernel', { state: 'unhealthy', reason: 'no GPU' }, 1),
    driverOf('kernel', healthy, 2),
    driverOf('kernel', healthy, 3),
  ];
  const info = vi.fn();
  const runner = await selectDrivers(drivers, { allowed: undefined, log: { ...log, info } });
  expect(runner.kinds).toEqual(['kernel']);
  expect(await runner.run({ ...request, kind: 'kernel' })).toMatchObject({ size: 2 });
  expect(info.mock.calls).toEqual([
    [{ kind: 'kernel', reason: 'no GPU' }, 'job driver is unavailable'],
    [{ kinds: ['kernel'] }, 'job drivers are ready'],
  ]);
});

it('a driver of a kind that is not allowed makes no trial run', async () => {
  const kernel = driverOf('kernel', { state: 'healthy' });
  await selectDrivers([kernel], { allowed: ['wasm'], log });
  expect(kernel.fingerprint).not.toHaveBeenCalled();
});
