import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import type { AgentStatus } from '#agent/control/agent-status.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { submitCommand, untilDone } from '#tests/support/environment-jobs.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import type { Grid } from '#tests/support/grid.ts';
import { systemTree } from '#tests/support/system-tree.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid, untilPresent } from './grid-under-test.ts';

/** A day that is neither today nor tomorrow. */
const OTHER_DAY = new Date(Date.now() + 3 * 86_400_000).toLocaleDateString('en-GB', { weekday: 'short' });

function deskOf(grid: Grid) {
  const folder = path.join(grid.folder, 'desk');
  const agent = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await grid.corpgrid('agent', ...args, '--state', folder);
    expect(code, stderr).toBe(0);
    return stdout;
  };
  const status = async (): Promise<AgentStatus> => JSON.parse(await agent('status', '--json')) as AgentStatus;
  const until = (what: string, holds: (status: AgentStatus) => boolean): Promise<unknown> =>
    waitUntil(what, async () => holds(await status()), 60_000);
  return { folder, agent, status, until };
}

it('a pool keeps its machines awake without work, unless their users forbid it', async () => {
  const grid = await startTestGrid();
  const { root } = await systemTree({ 'run/systemd/sessions/1.ref': '', 'sys/class/none': '', 'systemd-inhibit': '#!/bin/sh\ncat' });
  const { device } = await grid.startAgent('desk', { systemRoot: root, environment: { PATH: `${root}:${process.env['PATH']}` } });
  const { agent, until } = deskOf(grid);
  for (const line of ['pools create office --tenants default', 'pools set office --stay-awake on', `pools add office ${device}`])
    expect(await grid.corpgrid(...line.split(' '))).toMatchObject({ code: 0 });
  await until('it stays awake', ({ keepsAwake }) => keepsAwake);
  expect(await agent('status')).toMatch(/keeps this machine awake\n.*pool office: stays awake during its hours/s);
  await agent('set', '--stay-awake', 'off');
  await until('it may sleep', ({ keepsAwake }) => !keepsAwake);
});

it('the user of a machine sees what runs, limits it at once and permanently, and empties its caches', async () => {
  const grid = await startTestGrid();
  const systemRoot = await temporaryFolder('root');
  for (const folder of ['run/systemd/sessions', 'sys/class']) await mkdir(path.join(systemRoot, folder), { recursive: true });
  await writeFile(path.join(systemRoot, 'systemd-inhibit'), '#!/bin/sh\necho held > "$0.log"; cat; echo free > "$0.log"\n', {
    mode: 0o755,
  });
  const inhibitor = (): Promise<string> => readFile(path.join(systemRoot, 'systemd-inhibit.log'), 'utf8');
  const options = { slots: 2, systemRoot, environment: { PATH: `${systemRoot}:${process.env['PATH']}` } };
  const first = await grid.startAgent('desk', options);
  const { device } = first;
  await untilPresent(grid, [device]);
  const { folder, agent, status, until } = deskOf(grid);
  expect(await status()).toMatchObject({ state: 'available', connected: true, running: [], keepsAwake: false, disk: { usedBytes: 0 } });

  const workdir = await temporaryFolder('workdir');
  await writeFile(path.join(workdir, 'data'), randomBytes(3 * 1024 ** 2));
  const run = (...args: string[]) => grid.corpgrid('run', '--workdir', workdir, ...args);
  expect((await run('--', 'true')).code).toBe(0);
  const { id } = JSON.parse((await run('--no-wait', '--json', '--name', 'render', '--array', '1-2', '--', 'sleep', '600')).stdout) as {
    id: string;
  };
  const why = async (): Promise<string[]> => (await grid.client.why(id)).reasons.map(({ reason }) => reason);
  await until('both shards run', ({ running, keepsAwake }) => running.length === 2 && keepsAwake);
  expect(await agent('status')).toMatch(/^desk is working for the grid\n.*shard \d of render .* \(tenant default\): 1 core/s);
  expect(await inhibitor()).toBe('held\n');
  expect(JSON.parse(await agent('clean', '--json')).keptBytes).toBeGreaterThan(3 * 1024 ** 2);

  await agent('set', '--cores', '1');
  expect((await status()).running).toHaveLength(1);
  await waitUntil('--why names the limit', async () => (await why()).includes('limitReached'));
  await agent('set', '--disk', '2M');
  await until('the caches fit', ({ running, disk }) => running.length === 0 && disk.caches.bundles === 0);
  await waitUntil('--why names the disk', async () => (await why()).includes('diskLimit'));
  await agent('set', '--disk', 'none');
  await until('a shard runs again', ({ running }) => running.length === 1);

  await agent('set', '--hours', OTHER_DAY);
  await until('it is suspended', ({ state, running, keepsAwake }) => state === 'outside-hours' && running.length === 1 && !keepsAwake);
  expect(await inhibitor()).toBe('free\n');
  await first.stop();
  await grid.startAgent('desk', options);
  await untilPresent(grid, [device]);
  expect(await why()).toEqual(['hours']);
  expect((await grid.corpgrid('devices', 'desk')).stdout).toMatch(/outside hours until .*limits of its user: 1 core; hours/s);
  expect(await status()).toMatchObject({ limits: [{ cores: 1, hours: OTHER_DAY }], contributed: { shards: 1 } });
  const attempts = [...(await grid.client.shard(id, 0)).attempts, ...(await grid.client.shard(id, 1)).attempts];
  expect(new Set(attempts.map(({ state }) => state))).toEqual(new Set(['released']));

  expect(await agent('clean')).toBe('freed 3 MiB\n');
  expect(await readdir(path.join(folder, 'bundles'))).toEqual([]);
  await grid.corpgrid('cancel', id);
  await agent('set', '--hours', 'none');
  expect((await run('--', 'test', '-s', 'data')).code).toBe(0);
  await grid.corpgrid('drain', device);
  await until('it is drained', ({ state }) => state === 'drained');
  await grid.coordinator.stop();
  await until('it is offline', ({ state }) => state === 'offline');
}, 280_000);

it('a running command keeps to the limits on cores and disk, whatever its job has reserved', async () => {
  const grid = await startTestGrid();
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 2 })).device]);
  const { agent, until } = deskOf(grid);
  const submit = async (script: string): Promise<string> => (await submitCommand(grid.client, ['sh', '-c', script])).id;
  const outputOf = async (id: string): Promise<string> => (await grid.client.output((await followJob(grid.client, id)).id, 0)).text();
  const counting = await submit(`until grep -Eq 'Cpus_allowed_list:\\s+[0-9]+$' /proc/self/status; do sleep 0.1; done; echo one core`);
  await until('the shard runs', ({ running }) => running.length === 1);
  await agent('set', '--cores', '1', '--disk', '8M');
  expect(await outputOf(counting)).toBe('one core\n');

  const writing = await submit('head -c 20000000 /dev/urandom >/tmp/large; sleep 600');
  const attempt = async () => (await grid.client.shard(writing, 0)).attempts[0];
  await waitUntil('the attempt has ended', async () => typeof (await attempt())?.endedAt === 'number', 60_000);
  expect(await attempt()).toMatchObject({ state: 'released', reason: expect.stringContaining('exceed the disk limit') });
  await grid.corpgrid('cancel', writing);
  await until('its files are gone', ({ disk }) => disk.usedBytes < 8 * 1024 ** 2);
}, 280_000);

it('a machine whose limits.json cannot be read takes no work until its user sets the limits again', async () => {
  const grid = await startTestGrid();
  const first = await grid.startAgent('desk');
  const { folder, agent, status } = deskOf(grid);
  await first.stop();
  await writeFile(path.join(folder, 'limits.json'), '{"hours":');
  await grid.startAgent('desk', { more: ['--owner-any', 'allow'] });
  await untilPresent(grid, [first.device]);
  const job = await submitCommand(grid.client, ['true']);
  await waitUntil('--why names the pause', async () => (await grid.client.why(job.id)).reasons[0]?.reason === 'paused');
  expect(await status()).toMatchObject({ state: 'paused', reason: expect.stringContaining('limits.json cannot be read') });
  await agent('set', '--cores', 'none');
  await untilDone(grid.client, job);
}, 280_000);

it('the limits of a machine apply to its models', async () => {
  const grid = await startTestGrid();
  const file = path.join(await temporaryFolder('model'), 'tiny.gguf');
  await writeFile(file, encodeGguf(tinyLlama()));
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 0, dedicated: true })).device]);
  const { agent, status, until } = deskOf(grid);
  const pulled = await grid.corpgrid('models', 'pull', '--no-trial', file, '--name', 'tiny');
  expect(pulled.code, pulled.stderr).toBe(0);
  const chat = () => grid.corpgrid('chat', 'tiny', '--max-tokens', '4', 'hello');
  expect((await chat()).code).toBe(0);
  expect(await status()).toMatchObject({ models: [{ model: 'tiny', busy: false }], contributed: { modelRequests: 1 } });

  await agent('clean');
  expect(await status()).toMatchObject({ models: [], disk: { usedBytes: 0 } });
  expect((await chat()).code).toBe(0);

  await agent('set', '--memory', '1M');
  await until('the model is unloaded', ({ models }) => models.length === 0);
  expect((await chat()).stderr).toContain('limits');
  await agent('set', '--memory', 'none', '--hours', OTHER_DAY);
  expect((await chat()).stderr).toContain('outside their hours');
  await agent('set', '--hours', 'none');
  expect((await chat()).code).toBe(0);
}, 280_000);

it('an admin limits a pool, and the stricter of its limits and the user’s applies', async () => {
  const grid = await startTestGrid();
  const { device } = await grid.startAgent('desk', { slots: 2 });
  await untilPresent(grid, [device]);
  const { agent, status, until } = deskOf(grid);
  await grid.client.createPool({ name: 'office', tenants: ['*'] });
  await grid.client.changePoolDevices('office', 'add', [device]);
  const set = (...args: string[]) => grid.corpgrid('pools', 'set', 'office', ...args);
  expect((await set('--cores', '1', '--owner-any', 'forbid')).stdout).toContain('limits of pool office: 1 core; no jobs while in use');
  await expect(grid.client.changePool('office', { limits: { cores: 2, hours: 'evenings' } })).rejects.toThrow('Mon-Fri 19:00-07:00');
  expect(await agent('set', '--cores', '2')).toMatch(/limits of its user: 2 cores\nlimits of pool office: 1 core/);

  const submitted = await grid.corpgrid('run', '--no-workdir', '--no-wait', '--json', '--cpus', '2', '--', 'sleep', '600');
  const { id } = JSON.parse(submitted.stdout) as { id: string };
  await waitUntil('--why names the limit', async () => (await grid.client.why(id)).reasons[0]?.reason === 'coresLimit');
  await set('--cores', 'none');
  await until('the shard runs', ({ state }) => state === 'working');
  await set('--hours', OTHER_DAY);
  await until('it is suspended', ({ state, running }) => state === 'outside-hours' && running.length === 1);
  await set('--suspended-memory', '0');
  await until('it has left', ({ state, running }) => state === 'outside-hours' && running.length === 0);
  expect((await grid.corpgrid('events', '--json')).stdout).toContain(`"hours": "${OTHER_DAY}"`);
  await grid.client.changePoolDevices('office', 'remove', [device]);
  await until('the shard runs again', ({ state }) => state === 'working');
  expect((await status()).limits).toEqual([{ cores: 2 }]);
}, 280_000);
