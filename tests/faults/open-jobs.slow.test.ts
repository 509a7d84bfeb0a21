import { randomUUID } from 'node:crypto';

import { expect, it } from 'vitest';

import type { FinishedShard, NewShard } from '#contract/api/open-jobs.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { connect } from '#sdk/index.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import type { Grid } from '#tests/support/grid.ts';

import { startTestGrid } from './grid-under-test.ts';

const inline = (text: string): NewShard => ({ inputBase64: Buffer.from(text).toString('base64') });
const decoded = (base64 = ''): string => Buffer.from(base64, 'base64').toString();
const outputOf = (result: FinishedShard | undefined): string => (result?.state === 'done' ? decoded(result.outputBase64) : 'no output');

async function submit({ client }: Grid, run: string, fields: object = {}): Promise<string> {
  const spec = JobSpec.parse({ version: 1, name: 'open', run, open: {}, limits: { memoryMiB: 128 }, ...fields });
  return (await client.submit({ id: randomUUID(), spec })).id;
}

async function upload({ client }: Grid, bytes: Buffer) {
  const ref = { sha256: sha256Hex(bytes), size: bytes.length };
  await client.upload(ref, { bytes });
  return ref;
}

async function expectReceipts({ client }: Grid, id: string, count: number): Promise<void> {
  const receipts = await client.receipts(id);
  expect(receipts).toHaveLength(count);
  expect(receipts.flatMap((receipt) => verifyReceipt(receipt, { sha256, verify }).checks.filter(({ ok }) => !ok))).toEqual([]);
}

it('an open job explains its wait, takes inputs of every kind, and outlives a failed shard', async () => {
  const grid = await startTestGrid();
  const { client } = grid;
  const id = await submit(grid, 'sh');
  const bundles = [{ object: await upload(grid, fileSetOf({ 'args/shared.txt': 'shared' })), readOnly: true }];
  const shards = [
    inline('printf %s "$CORPGRID_SHARD of ${CORPGRID_SHARDS-any}"; echo note >&2'),
    inline('echo oops >&2; exit 3'),
    { ...inline('cat args/shared.txt'), bundles },
    { input: await upload(grid, Buffer.from(`#${'x'.repeat(100_000)}\nprintf stored`)) },
    inline('head -c 100000 /dev/zero; head -c 70000 /dev/zero >&2'),
    inline('head -c 300000 /dev/zero'),
    {},
    inline('ls'),
  ];
  expect(await client.appendShards(id, { first: 0, shards })).toEqual({ shards: 8, unfinished: 8 });
  let page = await client.nextResults(id, {});
  expect(page).toMatchObject({ results: [], waiting: { text: expect.stringContaining('no device is enrolled') } });

  const unbuilt = await submit(grid, 'true', { environment: { conda: ['zlib'] } });
  const { waiting } = await client.nextResults(unbuilt, {});
  expect(waiting).toMatchObject({ reason: 'environment', build: { job: (await client.job(unbuilt)).environment?.build, line: null } });
  await client.control(unbuilt, 'cancel');

  await grid.startAgent('a');
  const results: FinishedShard[] = [];
  while (page.unfinished > 0 || results.length < shards.length) {
    page = await client.nextResults(id, { cursor: page.cursor });
    results.push(...page.results);
  }
  results.sort((a, b) => a.shard - b.shard);
  expect([0, 2, 3, 6, 7].map((n) => outputOf(results[n]))).toEqual(['0 of any', 'shared', 'stored', '', '']);
  expect(results.slice(0, 2).map(({ stderrBase64 }) => decoded(stderrBase64))).toEqual(['note\n', 'oops\n']);
  expect(results[1]).toMatchObject({ state: 'failed', exitCode: 3, reason: expect.stringContaining('3'), deviceName: 'a' });
  expect([outputOf(results[4]).length, results[4]?.stderrOmitted]).toEqual([100_000, 70_000 - 65_536]);
  expect(results[5]).toMatchObject({ output: { size: 300_000 } });
  expect(results[5]).not.toHaveProperty('outputBase64');
  expect((await (await client.output(id, 5)).arrayBuffer()).byteLength).toBe(300_000);
  expect((await grid.corpgrid('jobs')).stdout).toMatch(/running +7 +8\+ .*open: waits for shards from its client/);

  await client.closeJob(id, shards.length);
  while (!page.ended) page = await client.nextResults(id, { cursor: page.cursor });
  expect(page).toMatchObject({ results: [], state: 'failed', reason: expect.stringContaining('1 of 8 shards failed') });
  await expectReceipts(grid, id, 7);
});

it('the SDK appends shards while it reads their results', async () => {
  const grid = await startTestGrid();
  await grid.startAgent('a');
  const sdk = await connect({ url: grid.url, key: grid.adminKey });
  const definition = { run: ['sh'], workdir: false, limits: { memoryMiB: 128 } } as const;
  await expect(sdk.open({ ...definition, idleSeconds: 1 })).rejects.toMatchObject({ code: 'BAD_SPEC', path: 'idleSeconds' });
  const job = await sdk.open(definition);
  const files = { 'data/a.txt': Buffer.from('shared') };
  const large = `#${'x'.repeat(100_000)}\nhead -c 300000 /dev/zero`;
  expect(
    await Promise.all([job.append([{ input: 'cat data/a.txt', files }, { input: large }]), job.append([{ input: 'echo no >&2; exit 1' }])]),
  ).toEqual([0, 2]);
  const seen: Record<number, unknown> = {};
  for await (const { shard, ok, stderr, text } of job.finished()) {
    seen[shard] = !ok ? stderr : shard === 1 ? (await text()).length : await text();
    if (shard === 0) await job.append([{ input: `printf '${await text()} again'` }]).then(() => job.close());
  }
  expect(seen).toEqual({ 0: 'shared', 1: 300_000, 2: 'no\n', 3: 'shared again' });
  expect(await job.verify({ gridKey: grid.gridKey })).toMatchObject({ ok: true });

  const cancelled = await sdk.open(definition);
  await cancelled.cancel();
  await expect(Array.fromAsync(cancelled.finished())).rejects.toMatchObject({ code: 'CONFLICT' });
});

it('kill -9 of the coordinator and of an agent loses no result of an open job, and delivers none twice', async () => {
  const [BATCHES, SIZE] = [12, 50];
  const grid = await startTestGrid();
  const { client } = grid;
  const agent = await grid.startAgent('a', { slots: 2 });
  await grid.startAgent('b');
  const id = await submit(grid, 'tr a-z A-Z');
  const faults = new Map<number, () => Promise<unknown>>([
    [3, () => grid.coordinator.kill().then(() => grid.restartCoordinator())],
    [7, () => agent.kill().then(() => grid.startAgent('a', { slots: 2 }))],
  ]);
  const results: FinishedShard[] = [];
  let cursor = '';
  async function receive(): Promise<boolean> {
    const page = await client.nextResults(id, { cursor });
    results.push(...page.results);
    ({ cursor } = page);
    return page.ended;
  }

  for (let batch = 0; batch < BATCHES; batch++) {
    const append = { first: batch * SIZE, shards: Array.from({ length: SIZE }, (_, n) => inline(`shard ${batch * SIZE + n}`)) };
    await client.appendShards(id, append);
    await receive();
    await faults.get(batch)?.();
    // As after a response that was lost.
    expect(await client.appendShards(id, append)).toMatchObject({ shards: (batch + 1) * SIZE });
  }
  await client.closeJob(id, BATCHES * SIZE);
  while (!(await receive()));

  results.sort((a, b) => a.shard - b.shard);
  expect(results.map(outputOf)).toEqual(Array.from({ length: BATCHES * SIZE }, (_, n) => `SHARD ${n}`));
  expect(await client.job(id)).toMatchObject({ state: 'done', shards: BATCHES * SIZE, open: { closed: true } });
  await expectReceipts(grid, id, BATCHES * SIZE);
});
