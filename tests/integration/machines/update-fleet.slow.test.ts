import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { untilOver } from '#tests/support/fault-job.ts';
import { childrenOf, commandLineOf } from '#tests/support/process-list.ts';
import { installRelease } from '#tests/support/release.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { createMachine, untilJoined } from '#tests/support/test-machine.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** A fleet of 0.5.0 is upgraded as docs/operate/upgrades.md says. No program here ends if it has to start again from the beginning. */

const FINISHES = ['--', 'sh', '-c', 'sleep 90001; echo held'];
const SAVES = ['--checkpoint', '1h', '--', 'sh', '-c', 'cd $CORPGRID_CHECKPOINT_DIR; cat step || { echo resumed > step; sleep 90002; }'];
const SESSION = ['--publish', '0:8000', '--checkpoint', '1h', '--', 'sh', '-c', 'cat notes || { echo unsaved > notes; sleep 90003; }'];

function sleeperBelow(parent: number, seconds: number): number | undefined {
  if (commandLineOf(parent).trim() === `sleep ${seconds}`) return parent;
  return childrenOf(parent)
    .map((child) => sleeperBelow(child, seconds))
    .find((id) => id !== undefined);
}

it.each(['at once', 'after its agent has handed back its work'])('loses no work if a machine is updated %s', async (when) => {
  const released = installRelease('1e7e9e61d');
  const grid = await startTestGrid({ environment: { CORPGRID_TLS: 'auto' }, program: released });
  const login = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_PIN: grid.pin ?? '' };
  async function old<T>(command: string[], ...args: string[]): Promise<T> {
    const { code, stdout, stderr } = await runCorpgrid([...command, '--json', ...args], login, grid.folder, released);
    expect(code, stderr).toBe(0);
    return JSON.parse(stdout) as T;
  }
  const [keyFolder, file] = [path.join(grid.folder, 'release-key'), path.join(grid.folder, 'agent.release')];
  const { releaseKey } = await old<{ releaseKey: string }>(['release', 'key'], '--key-dir', keyFolder);
  const { join } = await old<{ join: string }>(['tokens', 'create'], '--uses', '2', '--updates', releaseKey);
  const [desk, laptop] = [createMachine(), createMachine()];
  for (const machine of [desk, laptop]) onTestFinished(() => machine.end());
  const laptopAgent = laptop.start(`${join} --no-service --name laptop --while-in-use --slots 1`);
  await untilJoined(grid, 'laptop', laptopAgent);
  await laptopAgent.stop();
  const deskAgent = desk.start(`${join} --no-service --name desk --while-in-use --slots 3`);
  const { id } = await untilJoined(grid, 'desk', deskAgent);

  const jobs: JobSummary[] = [];
  for (const args of [FINISHES, SAVES, SESSION]) jobs.push(await old(['run'], '--no-wait', '--no-workdir', '--memory', '256M', ...args));
  await waitUntil('all shards run', () => [90_001, 90_002, 90_003].every((seconds) => sleeperBelow(deskAgent.pid, seconds)));

  await old(['db', 'export'], 'grid.export', '--data', 'data');
  expect(await grid.coordinator.stop()).toBe(0);
  process.kill(sleeperBelow(deskAgent.pid, 90_001) ?? Number.NaN);
  const journal = path.join(desk.folder, 'state/votes.journal');
  await waitUntil('the agent holds a result', () => existsSync(journal) && readFileSync(journal).includes('held\n'));
  expect(await grid.corpgrid('release', 'create', file, '--key-dir', keyFolder)).toMatchObject({ code: 0 });
  await grid.restartCoordinator();
  await waitUntil('the agent is connected', async () => (await grid.client.device(id)).load !== null);
  expect((await grid.corpgrid('devices')).stdout).toMatch(/desk +outdated [^]*corpgrid update/);
  if (when !== 'at once') {
    await waitUntil('its shards are queued again', async () => (await grid.client.device(id)).running === 0);
    await expect
      .poll(async () => (await grid.corpgrid('jobs', jobs[1]?.id ?? '', '--why')).stdout)
      .toMatch(/1 is outdated: .*corpgrid update/);
  }

  expect(await grid.corpgrid('update', file)).toMatchObject({ code: 0, stdout: expect.stringContaining('1 updated, 1 stored') });
  for (const job of jobs) expect(await untilOver(grid.client, job.id)).toMatchObject({ state: 'done' });
  const logs = await Promise.all(jobs.slice(1).map(async (job) => (await grid.corpgrid('logs', job.id, '--stdout')).stdout));
  expect(logs).toEqual(['resumed\n', 'unsaved\n']);
  const results = path.join(grid.folder, 'results');
  expect(await grid.corpgrid('results', jobs[0]?.id ?? '', '--out', results)).toMatchObject({ code: 0 });
  expect(readFileSync(path.join(results, 'shard-000000'), 'utf8')).toBe('held\n');
  expect(await grid.corpgrid('verify', results, '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });

  laptop.start('.local/bin/corpgrid agent');
  await waitUntil('the laptop is updated', async () =>
    (await grid.client.devices()).every(({ outdated, load }) => !outdated && load !== null),
  );
  expect(await grid.corpgrid('run', '--no-workdir', '--quorum', '2', '--', 'echo', 'both')).toMatchObject({ code: 0, stdout: 'both\n' });
});
