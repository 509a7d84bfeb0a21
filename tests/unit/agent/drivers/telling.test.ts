import { expect, it } from 'vitest';

import type { JobExecutor } from '#agent/drivers/executor.ts';
import { telling } from '#agent/drivers/telling.ts';
import { logRecord } from '#tests/support/log-record.ts';

it('a colleague whose machine is borrowed saw nothing of what it did', async () => {
  let now = 0;
  const record = logRecord();
  const log = { ...record, child: () => log };
  const idle: JobExecutor = { run: () => Promise.resolve({ ok: true, seconds: 0, size: 0 }) };
  const executor = telling(idle, { clock: { now: () => now }, log });
  const run = (): Promise<unknown> => executor.run({} as Parameters<JobExecutor['run']>[0]);
  for (now = 0; now <= 60_000; now += 20_000) await run();
  expect(record.lines).toEqual(['info computing for the grid {"finished":0}', 'info computing for the grid {"finished":3}']);
});
