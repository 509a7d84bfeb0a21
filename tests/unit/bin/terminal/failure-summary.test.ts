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

it('suggests an output limit that fits the largest result', async () => {
  const job = { id: 'j', state: 'failed', shards: 2, counts: { failed: 2 } } as JobSummary;
  const failureOf = (needed: number) => ({ cause: 'limit', message: 'large', limit: { name: 'outputMiB', value: 1, needed } });
  const reports = [7, 3].map((needed, shard) => ({ shard, state: 'failed', input: {}, reason: 'large', failure: failureOf(needed) }));
  const client = { shardReports: async () => reports, logs: async () => ({ entries: [] }) } as unknown as GridClient;
  expect((await failureSummary(client, job)).lines).toContain('  retry: corpgrid retry j --failed --max-output 7M');
});
