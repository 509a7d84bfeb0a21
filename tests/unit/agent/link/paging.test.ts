import { expect, it, vi } from 'vitest';

import { toRelease } from '#agent/link/kept-memory.ts';
import { mayPageOut, Paging } from '#agent/link/paging.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';

it('pages out no work with secrets, and none where a pool forbids it', () => {
  const withSecrets = { process: { access: { credentials: new Uint8Array(1) } } } as never;
  const limits = [{ paging: 'allow' as const }, { pool: 'finance', paging: 'forbid' as const }];
  expect([mayPageOut({}, {}), mayPageOut(withSecrets, {}), mayPageOut({}, { limits })]).toEqual([true, false, false]);
});

it('pages an attempt out once when memory becomes scarce, and then keeps it', async () => {
  const [paging, pageOut] = [new Paging(), vi.fn<() => Promise<number>>(async () => 1)];
  const machine = { vitals: { ...UNKNOWN_VITALS, owner: 'present' as const }, gpus: [], memoryBytes: 2 ** 33, freeBytes: 1 };
  const released = () => toRelease([{ bytes: 2 ** 30, residentBytes: paging.residentBytes, ranMs: 0, suspendedMs: 0, gpus: [] }], machine);
  paging.review({ pageOut }, 0.5);
  expect([pageOut.mock.calls.length, released().length]).toEqual([0, 1]);
  for (const share of [0.49, 0.3]) paging.review({ pageOut }, share);
  await Promise.resolve();
  expect([pageOut.mock.calls.length, released().length]).toEqual([1, 0]);
});
