import { randomUUID } from 'node:crypto';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { type JobWatchRecord, NO_RECORD } from '#contract/agent/watch-record.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  for (const name of ['desk', 'laptop']) await grid.startAgent(name, { slots: 1 });
});
afterAll(() => endWithoutLeak(grid));

/** Runs the CLI in a new folder with these files, and returns the newest job with its record. Under `--clean`, the folder's path does not matter. */
async function jobOf(
  args: string[],
  { code = 0, files = {} } = {},
): Promise<{ id: string; reused?: number | undefined; record: JobWatchRecord }> {
  const ended = await (await userFolder(grid, files)).corpgrid(...(args[0] === 'run' ? args.toSpliced(1, 0, '--clean') : args));
  expect(ended.code, ended.stderr).toBe(code);
  const [job = { id: randomUUID() }] = await grid.client.jobs(1);
  return { ...job, record: await grid.client.watchRecord(job.id) };
}

function missingIn({ observations }: JobWatchRecord): string[] {
  return observations.flatMap(({ kind, subject, failed }) =>
    kind === 'missing' && subject.startsWith('absent') ? `${subject}${failed ? ' failed' : ''}` : [],
  );
}

it('stores a record for its tenant alone, erases it with its job, and repeats it for reused results', async () => {
  const run = ['run', '--cache', '--array', '0-1', '--', 'sh', '-c', 'test -e absent-{index}; echo cached'];
  const first = await jobOf(run);
  expect(missingIn(first.record)).toEqual(['absent-0', 'absent-1']);
  expect(first.record.unwatched).toBe(0);
  const { key } = await grid.client.createKey({ name: 'stranger', tenant: 'other', role: 'submitter' });
  const foreign = await fetch(`${grid.url}/api/jobs/${first.id}/record`, { headers: { authorization: `Bearer ${key}` } });
  expect([foreign.status, await foreign.text()]).toEqual([404, expect.not.stringContaining('absent')]);

  const second = await jobOf(run);
  await grid.client.deleteJob(first.id);
  await expect(grid.client.watchRecord(first.id)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  const repeated = { ...NO_RECORD, observations: first.record.observations };
  expect(await grid.client.watchRecord(second.id)).toEqual(repeated);
  expect(await jobOf(run)).toMatchObject({ reused: 2, record: repeated });
});

it('does not watch on request, and reuses such a result only for another unwatched job', async () => {
  const command = ['--cache', '--', 'sh', '-c', 'test -e absent; echo unwatched'];
  expect((await jobOf(['run', '--watch', 'off', ...command])).record).toEqual(NO_RECORD);
  expect(await jobOf(['run', '--watch', 'off', ...command])).toMatchObject({ reused: 1 });
  const watched = await jobOf(['run', ...command]);
  expect([watched.reused, missingIn(watched.record)]).toEqual([0, ['absent']]);
  const files = { 'job.yaml': 'version: 1\nname: quiet\nrun: test -e absent; echo\nwatch: off\n' };
  const { id } = await jobOf(['submit', 'job.yaml'], { files });
  expect(JSON.stringify(await grid.client.jobSpec(id))).toContain('"watch":false');
  expect(await grid.corpgrid('run', '--watch', 'no', '--', 'true')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('on or off'),
  });
});

it('records failures, and keeps the records of the shards that a retry inherits', async () => {
  const failed = await jobOf(['run', '--array', '0-1', '--', 'sh', '-c', 'test -e absent-{index}; exit {index}'], { code: 1 });
  const { id } = await grid.client.retry(failed.id, undefined, true);
  await expect.poll(async () => (await grid.client.job(id)).state, { timeout: 60_000 }).toBe('failed');
  for (const record of [failed.record, await grid.client.watchRecord(id)])
    expect([missingIn(record), record.unwatched]).toEqual([['absent-0', 'absent-1 failed'], 0]);
});

it.each([1, 500])('accepts a quorum whose records differ in %i paths', async (count) => {
  const script = `own=$(mktemp -u XXXXXXXX); for n in $(seq ${count}); do test -e absent-$own-$n; done; echo same`;
  const { id, record } = await jobOf(['run', '--quorum', '2', '--', 'sh', '-c', script]);
  expect(await grid.client.job(id)).toMatchObject({ state: 'done', votes: 2 });
  expect([missingIn(record).length, record.unwatched]).toEqual([2 * count, 0]);
});

it('gives shards different process ids, except where a quorum compares their results', async () => {
  const { corpgrid } = await userFolder(grid, {});
  const idsWith = async (...options: string[]): Promise<string> => (await corpgrid('run', ...options, '--', 'sh', '-c', 'echo $$')).stdout;
  expect(new Set([await idsWith(), await idsWith(), await idsWith()]).size).toBeGreaterThan(1);
  expect(await idsWith('--quorum', '2')).toBe('2\n');
});
