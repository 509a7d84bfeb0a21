import { expect, it } from 'vitest';

import { failureSummary } from '#bin/terminal/failure-summary.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

it('does not suggest a retry for a step of a pipeline', async () => {
  const job = { id: 'j', state: 'failed', shards: 1, counts: { failed: 1 } } as JobSummary;
  const client = {
    shardReports: () => Promise.resolve([{ shard: 0, state: 'failed', input: {}, reason: 'exit code 1' }]),
    logs: () => Promise.resolve({ entries: [] }),
  } as unknown as GridClient;
  const logs = '  logs:  corpgrid logs j --stdout --stderr --shard 0';
  expect((await failureSummary(client, job)).lines).toEqual([logs, '  retry: corpgrid retry j --failed']);
  expect((await failureSummary(client, job, { isStep: true })).lines).toEqual([logs]);
});
