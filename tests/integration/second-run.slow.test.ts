import { spawnSync } from 'node:child_process';
import { globSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { databaseOf } from '#bench/support/commit-rate.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { changingTree, describeFolder, describeScript } from '#tests/support/changing-tree.ts';
import { submitCommand } from '#tests/support/environment-jobs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Trees that are stored as parts, on a real grid. Each has enough files for an overlay. */

const TIMES = '%Ts';
const DESCRIBE = describeScript(TIMES);
const LONG = { timeout: 600_000 };

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { slots: 2 });
});
afterAll(() => endWithoutLeak(grid));

async function project(seed: number, on: Pick<Grid, 'url' | 'adminKey'> = grid) {
  const { folder, corpgrid } = await userFolder(on);
  const root = path.join(folder, 'tree');
  async function cli(...args: string[]) {
    const ended = await corpgrid(...args);
    expect(ended.code, ended.stderr).toBe(0);
    return ended;
  }
  const run = (script: string, ...flags: string[]) => cli('run', ...flags, '--', 'sh', '-c', `cd tree; ${script}`);
  async function compare(label: string, ...flags: string[]): Promise<void> {
    expect((await run(DESCRIBE, ...flags)).stdout, label).toBe(describeFolder(root, TIMES));
  }
  return { folder, root, corpgrid, cli, run, compare, change: changingTree(root, seed, 500, 20_000) };
}

const newest = async (on = grid) => (await on.client.jobs())[0] ?? expect.unreachable();
const filesWith = (text: string, folder: string, on = grid) =>
  spawnSync('grep', ['-rlF', text, path.join(on.folder, folder)]).stdout.toString();

it.for([
  [1, ['--workdir', '.']],
  [2, ['--no-workdir', '--input', 'tree']],
  [3, ['--env', 'GRID_INPUTS=copies']],
] as const)('a shard sees the local tree after each random change: seed %i, %j', LONG, async ([seed, flags]) => {
  const { change, compare } = await project(seed);
  await compare('the first run', ...flags);
  expect((await grid.client.jobSpec((await newest()).id)).bundles?.[0]?.parts?.length).toBeGreaterThan(10);
  for (let step = 0; step < 17; step++) await compare(change(), ...flags);
  await compare('a local run', '--local', ...flags);
});

it('a running shard keeps its version while later ones run', LONG, async () => {
  const { root, run, change, compare } = await project(4);
  const before = describeFolder(root, TIMES);
  const running = run(`: > /tmp/waiting; while [ -e /tmp/waiting ]; do sleep 0.1; done; ${DESCRIBE}`);
  const markers = () => globSync(path.join(grid.folder, 'desk/work/*/root/tmp/waiting'));
  await waitUntil('the first shard runs', () => markers().length > 0, 60_000);
  for (let step = 0; step < 6; step++) await compare([change(), change(), change()].join());
  for (const marker of markers()) rmSync(marker);
  expect((await running).stdout).toBe(before);
});

it.for([
  ['--workdir', '.'],
  ['--no-workdir', '--input', 'tree'],
  ['--no-workdir', '--each', 'tree/**/f*'],
])('a renamed folder adds little to the store: %s %s', LONG, async (flags) => {
  const { root, run, compare } = await project(11 + flags.join().length);
  const storedBytes = () => globSync(`${grid.folder}/data/objects/**`).reduce((sum, file) => sum + statSync(file).size, 0);
  for (const name of ['d1', 'd2', 'd3']) renameSync(path.join(root, name), path.join(root, 'd0/e0', name));
  const check = () => (flags.includes('--each') ? run('test -f ../{file}', ...flags) : compare('', ...flags));
  await check();
  const before = storedBytes();
  renameSync(path.join(root, 'd0'), path.join(root, 'renamed'));
  await check();
  expect(storedBytes() - before).toBeLessThan(300_000);
});

it('a tree that is changed back gives the earlier key for --cache', LONG, async () => {
  const { root, run } = await project(5);
  const stamp = async () => (await run('date +%s%N', '--cache')).stdout;
  const first = await stamp();
  writeFileSync(path.join(root, 'more'), 'x'.repeat(2_000_000));
  expect(await stamp()).not.toBe(first);
  rmSync(path.join(root, 'more'));
  expect(await stamp()).toBe(first);
});

it('an edit adds little to a backup, and deleting its job erases what only it used', LONG, async () => {
  const { root, cli, compare } = await project(6);
  const backups = path.join(grid.folder, 'backups');
  async function backedUpBytes(): Promise<number> {
    const { stdout, stderr } = await cli('db', 'backup', backups, '--data', path.join(grid.folder, 'data'));
    expect(stdout + stderr).not.toMatch(/missing|warning/);
    return globSync(`${backups}/backup-objects/**`).reduce((sum, file) => sum + statSync(file).size, 0);
  }
  await compare('the first version');
  const kept = await newest();
  const before = await backedUpBytes();
  writeFileSync(path.join(root, 'd1/erased'), 'the canary');
  await compare('the second version');
  expect((await backedUpBytes()) - before).toSatisfy((bytes: number) => bytes > 0 && bytes < 2_000_000);
  expect([filesWith('the canary', 'desk'), filesWith('the canary', 'data/objects')]).not.toContain('');

  const { id } = await newest();
  await cli('delete', id);
  await cli('erasures', id, '--wait');
  const database = await connectSql(await databaseOf(grid));
  await database.query('update objects set recorded_at = recorded_at - 3 * 86400000');
  await database.close();
  await cli('objects', 'sweep');
  expect([filesWith('the canary', 'desk'), filesWith('the canary', 'data/objects')]).toEqual(['', '']);
  expect((await grid.client.jobFiles(kept.id)).bundles[0]?.entries).toHaveLength(500);
  rmSync(path.join(root, 'd1/erased'));
  await compare('the first version again');
});

it('another tenant uploads all of an equal tree, and the name of a tree gives no access to it', LONG, async () => {
  await (await project(7)).compare('the owner');
  const [bundle = expect.unreachable()] = (await grid.client.jobSpec((await newest()).id)).bundles ?? [];
  const key = (await grid.corpgrid('keys', 'create', 'second', '--tenant', 'physics')).stdout.trim();
  const other = createGridClient({ url: grid.url, key });
  for (const named of [bundle, { object: bundle.object }])
    await expect(submitCommand(other, ['true'], { bundles: [named] })).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
  const renamed = submitCommand(grid.client, ['true'], { bundles: [{ ...bundle, parts: bundle.parts?.slice(1) }] });
  await expect(renamed).rejects.toMatchObject({ code: 'BAD_SPEC', path: 'bundles[0].object' });
  const copy = await project(7, { url: grid.url, adminKey: key });
  expect((await copy.run('true')).stderr).not.toContain('already on the grid');
  await copy.compare(copy.change());
});

it('a retry replaces one tree and keeps another', LONG, async () => {
  const [{ folder, root, corpgrid, change }, outer] = [await project(8), await project(9)];
  const input = path.join(outer.root, 'd1');
  const script = `test -e tree/fixed && (cd tree; ${describeScript()}; cd ../d1; ${describeScript()}) > seen`;
  expect((await corpgrid('run', '--input', input, '--output', 'seen', '--', 'sh', '-c', script)).code).not.toBe(0);
  for (let step = 0; step < 8; step++) change();
  writeFileSync(path.join(root, 'fixed'), '');
  const { code, stderr } = await corpgrid('retry', (await newest()).id, '--update', '--out', 'results');
  expect(code, stderr).toBe(0);
  expect(readFileSync(path.join(folder, 'results/seen'), 'utf8')).toBe(describeFolder(root) + describeFolder(input));
});
