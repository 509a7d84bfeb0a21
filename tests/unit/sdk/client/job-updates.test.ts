import { expect, it } from 'vitest';

import { attachmentLine, outputLine } from '#contract/api/job-update.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { jobUpdates, ResultsChanged } from '#sdk/client/job-updates.ts';
import { followLogs } from '#sdk/client/read-logs.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

const job = (state: string) => ({ id: 'j', state, shards: 2, counts: {} });
const report = (shard: number, sha256: string) => ({ shard, output: { sha256 } });

async function shardsFrom(replies: Readonly<Record<string, Reply>>): Promise<number[]> {
  const client = createGridClient({ url: (await scriptedHttp(replies)).url, key: 'cg_test' });
  const updates = await Array.fromAsync(jobUpdates(client, 'j', { reports: true }));
  return updates.flatMap(({ reports }) => reports.map(({ shard }) => shard));
}

/** Shard 0 is reported as `a` while the job runs. */
function sealedWith(first: string): Record<string, Reply> {
  const outputsDigest = sha256Hex(Buffer.from(outputLine(0, { sha256: first }) + outputLine(1, { sha256: 'b' })));
  return {
    '/api/jobs/j/updates?from=0': json({ job: job('running'), version: 'v', reports: [report(0, 'a')] }),
    '/api/jobs/j/updates?from=1&seen=v&waitMs=5000': json({ job: job('done'), version: 'w', reports: [report(1, 'b')], outputsDigest }),
  };
}

it('notices that a result was replaced after it had been delivered', async () => {
  expect(await shardsFrom(sealedWith('a'))).toEqual([0, 1]);
  await expect(shardsFrom(sealedWith('other'))).rejects.toBeInstanceOf(ResultsChanged);
});

it('notices that a result has gained another attachment after it had been delivered', async () => {
  const attachmentsDigest = sha256Hex(Buffer.from(attachmentLine(0, { sha256: 'files', unverified: true })));
  const reports = [{ ...report(0, 'a'), attachment: { sha256: 'files' } }, report(1, 'b')];
  const replies = { '/api/jobs/j/updates?from=0': json({ job: job('done'), version: 'v', reports, attachmentsDigest }) };
  await expect(shardsFrom(replies)).rejects.toBeInstanceOf(ResultsChanged);
});

it('follows all pages of the logs, each once', async () => {
  const page = (offset: number) => ({ entries: [{ offset }], next: String(offset) });
  const { url } = await scriptedHttp({
    '/api/jobs/j/updates?logs=all': json({ job: job('done'), reports: [], logs: page(1) }),
    '/api/jobs/j/logs?order=arrival&after=1': json(page(2)),
    '/api/jobs/j/logs?order=arrival&after=2': json({ entries: [], next: '2' }),
  });
  const offsets: number[] = [];
  await followLogs(createGridClient({ url, key: 'cg_test' }), 'j', {}, ({ offset }) => void offsets.push(offset));
  expect(offsets).toEqual([1, 2]);
});
