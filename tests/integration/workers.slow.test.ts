import { readdirSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { type Client, connect, type JobDefinition } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { scriptedWorker } from '#tests/support/scripted-worker.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

let grid: Grid;
let client: Client;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { slots: 1 });
  client = await connect({ url: grid.url, key: grid.adminKey });
});
afterAll(() => endWithoutLeak(grid));

const sandboxes = (): string[] => readdirSync(path.join(grid.folder, 'desk', 'work')).filter((name) => name.startsWith('sandbox-'));

/** Runs one shard for each line of Perl. */
async function run(lines: readonly string[], more: JobDefinition = {}) {
  const { folder } = await userFolder(grid, { 'lines.jsonl': lines.map((line) => `${JSON.stringify(line)}\n`).join('') });
  const definition = { run: scriptedWorker().map((word) => word.replace('eval $body', 'eval eval $body =~ s/\\$/\\\\\\$/gr')), worker: {} };
  return client.run({ ...definition, workdir: false, shards: { jsonl: 'lines.jsonl' }, ...more }, { cwd: folder });
}

it('the shards of a job share one process, which ends with the job', async () => {
  const job = await run(Array.from({ length: 300 }, () => 'print 1 + $served; $served'));
  const results = await job.results();
  const served = await Promise.all(results.map(async (result) => Number(await result.text())));
  expect(served.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 300 }, (_, n) => n + 1));
  const logs = await Array.fromAsync(job.logs({ shard: 5, stream: 'stdout' }));
  expect(logs.map(({ bytes }) => Buffer.from(bytes).toString())).toEqual([String((served[5] ?? 0) + 1)]);
  expect(await job.verify({ gridKey: grid.gridKey })).toMatchObject({ ok: true, problems: [] });
  await waitUntil('the worker has ended', () => sandboxes().length === 0);
});

it('a crash fails its shard once, with the mark, and the other shards run', async () => {
  const job = await run(['1', 'mark(2); exit 9', '3']);
  expect(await job.results()).toMatchObject([
    { ok: true },
    { ok: false, exitCode: 9, error: expect.stringContaining('worker failed at item 2: the program ended with exit code 9') },
    { ok: true },
  ]);
});

it('a failure has its fields, whatever words the worker has chosen', async () => {
  const message = 'the program ended with SIGKILL; its stderr ends: no';
  const job = await run([`mark(4); message('${JSON.stringify({ type: 'error', message })}', ''); next SHARD`]);
  expect((await job.results()).map(({ failure }) => failure)).toEqual([{ cause: 'error', message, worker: 'shard', item: 4 }]);
  const { failure } = await grid.client.job(job.id);
  expect(failure).toEqual({ shard: 0, message: expect.stringContaining(`worker failed at item 4: ${message}`) as string });
});

it('a worker gets the file and the values of each shard', async () => {
  const { folder } = await userFolder(grid, { 'in/a.txt': 'one', 'in/b.txt': 'two', 'rows.csv': 'rate\n007\n' });
  const replying = (value: string): string[] => scriptedWorker().map((word) => word.replace('eval $body', value));
  const files = await client.run(
    { run: replying('($header =~ /"(in\\W.*?)":"(.*?)"/ && "$1 " . `cat $2`)'), worker: {}, shards: { each: 'in/*.txt' } },
    { cwd: folder },
  );
  expect(await Promise.all((await files.results()).map((result) => result.text()))).toEqual(['in/a.txt one', 'in/b.txt two']);
  const rows = await client.run({ run: replying('$header'), worker: {}, shards: { csv: 'rows.csv' } }, { cwd: folder });
  expect(JSON.parse((await (await rows.results())[0]?.text()) ?? '')).toMatchObject({ index: 0, values: { rate: '007' } });
});
