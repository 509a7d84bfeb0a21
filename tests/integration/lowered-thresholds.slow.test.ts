import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { compareAroundThresholds, LOWERED } from '#tests/support/thresholds/comparisons.ts';
import { ROOT } from '#tests/support/thresholds/table.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { hasFullSandbox, isOwnGrade } from '#tests/support/sandbox-grade.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { userFolder } from '#tests/support/user-folder.ts';

let grid: Grid;
beforeAll(async () => {
  process.umask(0o022);
  grid = await startGrid({ environment: LOWERED });
  await grid.startAgent('desk', { own: isOwnGrade, slots: 2, environment: LOWERED });
});
afterAll(() => endWithoutLeak(grid));

it('lowers the thresholds of the processes that it starts', () => {
  const args = ['-e', 'import("#contract/data/uploads.ts").then((found) => process.stdout.write(`${found.CHUNKED_ABOVE_BYTES}`))'];
  expect(execFileSync(process.execPath, args, { cwd: ROOT, env: LOWERED, encoding: 'utf8' })).toBe('786432');
});

/** To files and sockets. The figure of the whole process would include its children. */
function bytesWrittenBy({ pid }: { readonly pid: number }): number {
  const ofThread = (id: string): number => Number(/^wchar: (\d+)/m.exec(readFileSync(`/proc/${pid}/task/${id}/io`, 'utf8'))?.[1]);
  return readdirSync(`/proc/${pid}/task`).reduce((sum, id) => sum + ofThread(id), 0);
}

it.runIf(process.platform === 'linux')('stores and sends a large file once in each direction, and does not copy the output', async () => {
  const { folder } = await userFolder(grid, {});
  const bytes = seededBytes(8 * 1024 ** 2, 'large');
  writeFileSync(path.join(folder, 'large.bin'), bytes);
  const processes = [grid.coordinator, ...grid.agents];
  const before = processes.map(bytesWrittenBy);
  const args = ['run', '--no-workdir', '--each', 'large.bin', '--output', 'copy.bin', '--', 'cp', '{file}', 'copy.bin'];
  const env = { ...LOWERED, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const run = await runCorpgrid(args, env, folder, path.join(ROOT, 'tests/support/thresholds/cli-process.ts'));
  expect(run.code, run.stderr).toBe(0);
  expect(readFileSync(path.join(folder, 'results/copy.bin')).equals(bytes)).toBe(true);
  const times = processes.map((each, n) => Math.round((bytesWrittenBy(each) - (before[n] ?? 0)) / bytes.length));
  // The agent writes the input, and sends the output. Without namespaces it copies both.
  expect(times[0]).toBe(4);
  expect(times[1]).toBeLessThanOrEqual(hasFullSandbox ? 2 : 4);
});

compareAroundThresholds(() => grid, true);
