import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';

import { jobStatus } from '#contract/api/job-status.ts';
import { MIB } from '#contract/primitives.ts';
import { packFolder } from '#runtime/environments/pack-folder.ts';
import { type Desktop, startDesktop } from '#tests/support/desktop.ts';
import { submitCommand, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { PREFIX } from '#tests/support/environments.ts';
import { untilOver } from '#tests/support/fault-job.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { endWithoutLeak, untilPresent } from './grid-under-test.ts';

let grid: Grid;
let desk: Desktop;

const POLL = { timeout: 40_000, interval: 100 };
const transfers = (...expected: string[]) =>
  expect.poll(async () => (await desk.status()).transfers?.map(({ activity, speed }) => `${activity} ${speed}`), POLL).toEqual(expected);
const shownAs = (id: string, status: string) => expect.poll(async () => jobStatus(await grid.client.job(id)), POLL).toBe(status);
const shell = (script: string): string => execFileSync('sh', ['-c', script], { cwd: desk.state, encoding: 'utf8' });

async function submit(...args: string[]): Promise<string> {
  const ended = await grid.corpgrid('run', '--no-wait', '--json', '--memory', '256M', ...args);
  expect(ended).toMatchObject({ code: 0 });
  return (JSON.parse(ended.stdout) as { id: string }).id;
}

async function attemptsWhenDone(id: string): Promise<number> {
  expect((await untilOver(grid.client, id)).state).toBe('done');
  return (await grid.client.shard(id, 0)).attempts.length;
}

describe.runIf(process.platform === 'linux')('the agent’s own work on a desktop', { timeout: 180_000 }, () => {
  beforeAll(async () => {
    grid = await startGrid();
    const shared = path.join(grid.folder, 'shared');
    await mkdir(shared);
    await writeFile(path.join(shared, 'text'), '~'.repeat(200_000));
    desk = await startDesktop(grid, 'desk', { slots: 2, more: ['--share', `shared=${shared}:default`] });
    await untilPresent(grid, [desk.agent.device]);
  });
  beforeEach(async () => {
    await desk.user('away');
    await desk.command('set', '--bandwidth', '1Mbit');
    await waitUntil('it is available', async () => (await desk.status()).state === 'available', POLL.timeout);
  });
  afterAll(() => endWithoutLeak(grid));

  it('inputs and environments wait for the user, use the idle I/O class, and stay out of the page cache', async () => {
    const [folder, output] = [path.join(grid.folder, 'inputs'), path.join(grid.folder, 'archive')];
    await mkdir(folder);
    for (const [name, mib] of [50, 10, 10, 10].entries()) await writeFile(path.join(folder, `${name}`), randomBytes(mib * MIB));
    const packed = await packFolder({ ...PREFIX, folder, output });
    const builtEnvironment = await uploadEnvironment(grid.client, { id: packed.id, bytes: await readFile(output) });
    const jobs = [
      await submit('--workdir', folder, '--', 'true'),
      (await submitCommand(grid.client, ['/bin/true'], { builtEnvironment })).id,
    ];
    await transfers('download full', 'download full');
    await desk.user('present');
    await transfers('download waiting', 'download waiting');
    await desk.command('set', '--bandwidth', 'none');
    expect(await desk.command('status')).toMatch(/download: the inputs of shard 0 of job \w+ \(waiting\)/);
    await desk.user('away');
    for (const id of jobs) expect(await attemptsWhenDone(id)).toBe(1);
    const cached = shell('find bundles environments/*/files -size +5M -exec fincore -nb -o RES {} +').trim().split('\n').map(Number);
    expect(cached).toHaveLength(8);
    expect(
      cached.reduce((sum, bytes) => sum + bytes),
      cached.join(),
    ).toBeLessThan(32 * MIB);
    expect(shell(`ionice -p ${(await readdir(`/proc/${desk.agent.pid}/task`)).join(' ')}`)).toMatch(/^(idle\n)+$/);
  });

  it('a result leaves slowly beside the user, waits through a pause, and is not computed again', async () => {
    const jobs = [];
    for (const size of ['20M', '40M']) jobs.push(await submit('--no-workdir', '--', 'head', '-c', size, '/dev/urandom'));
    await transfers('upload full', 'upload full');
    await desk.user('present');
    await transfers('upload slow', 'upload slow');
    for (const id of jobs) await shownAs(id, 'suspended');
    expect(await desk.command('status')).not.toContain('running: nothing');
    await desk.command('pause');
    await transfers('upload waiting', 'upload waiting');
    await desk.command('set', '--bandwidth', 'none');
    await desk.user('away');
    await desk.command('resume');
    for (const id of jobs) expect(await attemptsWhenDone(id)).toBe(1);
  });

  it('logs and shared folders overtake a smaller result that keeps to the bandwidth', async () => {
    await desk.command('set', '--bandwidth', '0.1Mbit');
    const limited = await submit('--no-workdir', '--', 'head', '-c', '3M', '/dev/urandom');
    await transfers('upload full');
    const id = await submit('--no-workdir', '--mount', 'shared', '--array', '1-20', '--', 'sh', '-c', 'cat /data/shared/text >&2');
    await attemptsWhenDone(id);
    const { stdout, stderr } = await grid.corpgrid('logs', id, '--stderr');
    expect((stdout + stderr).replaceAll(/[^~]/g, '').length).toBe(20 * 200_000);
    await transfers('upload full');
    await desk.command('set', '--bandwidth', 'none');
    expect(await attemptsWhenDone(limited)).toBe(1);
  });

  it('another machine finishes a shard whose result waits behind a pause', async () => {
    const id = await submit('--no-workdir', '--', 'head', '-c', '20M', '/dev/urandom');
    await transfers('upload full');
    await desk.command('pause');
    onTestFinished(async () => void (await desk.command('resume')));
    const server = await grid.startAgent('server');
    expect(await attemptsWhenDone(id)).toBe(2);
    await transfers();
    await server.stop();
  });

  it('a checkpoint leaves slowly beside the user, and a pause does not lose it', async () => {
    const script =
      'cd "$CORPGRID_CHECKPOINT_DIR"; test -s state && exec ionice; head -c 40M /dev/urandom >/tmp/state; mv /tmp/state .; sleep 600';
    const id = await submit('--no-workdir', '--checkpoint', '5s', '--', 'sh', '-c', script);
    await transfers('upload full');
    await desk.user('present');
    await transfers('upload slow');
    await desk.command('set', '--bandwidth', 'none');
    await desk.command('pause');
    await expect.poll(async () => (await grid.client.shard(id, 0)).attempts[0]?.reason, POLL).toContain('it left a checkpoint');
    await desk.user('away');
    await desk.command('resume');
    expect([await attemptsWhenDone(id), await (await grid.client.output(id, 0)).text()]).toEqual([2, 'idle\n']);
  });

  it('work that the user permits keeps the speed of its result', async () => {
    await desk.user('present');
    await waitUntil('it is in use', async () => (await desk.status()).state === 'in-use');
    const { id } = await submitCommand(grid.client, ['head', '-c', '10M', '/dev/urandom'], { constraints: { owner: 'any' } });
    await transfers('upload full');
    await desk.command('set', '--bandwidth', 'none');
    expect(await attemptsWhenDone(id)).toBe(1);
  });

  it('the user can forbid new models or all models, and the client is told why', async () => {
    const file = path.join(grid.folder, 'tiny.gguf');
    writeTinyLlama(file, { layers: 40 });
    expect(await grid.corpgrid('models', 'pull', '--no-trial', file, '--name', 'tiny')).toMatchObject({ code: 0 });
    const chat = () => grid.corpgrid('chat', 'tiny', '--max-tokens', '2', 'hello');
    const barred = (words: string) => expect.poll(async () => (await grid.corpgrid('devices', 'desk')).stdout, POLL).toContain(words);
    await desk.command('set', '--owner-any', 'forbid');
    const interrupted = chat();
    await transfers('download full');
    await desk.user('present');
    await transfers();
    for (const { stderr } of await Promise.all([interrupted, chat()])) expect(stderr).toContain('(--owner-any forbid)');
    await desk.command('set', '--owner-any', 'allow', '--bandwidth', 'none');
    expect(await chat()).toMatchObject({ code: 0 });
    await desk.command('set', '--owner-any', 'forbid');
    await barred('(--owner-any forbid)');
    expect(await chat()).toMatchObject({ code: 0 });

    await desk.plug(0);
    await desk.user('away');
    await desk.command('set', '--models-in-use', 'forbid');
    await expect.poll(() => desk.status(), POLL).toMatchObject({ models: [], reason: 'it runs on battery power' });
    expect((await chat()).stderr).toContain('(--models-in-use forbid)');
    await desk.plug(1);
    await barred('idle');
    expect(await chat()).toMatchObject({ code: 0 });
  });

  it('a metered network gets no new work until the user or a pool allows it', async () => {
    await desk.meter(true);
    await expect.poll(async () => (await desk.status()).reason, POLL).toContain('--metered allow');
    const id = await submit('--no-workdir', '--', 'true');
    await expect.poll(async () => (await grid.client.why(id)).reasons.map(({ reason }) => reason), POLL).toContain('metered');
    expect((await grid.corpgrid('devices')).stdout).toMatch(/desk +metered/);
    await grid.client.createPool({ name: 'office', tenants: ['*'] });
    await grid.client.changePoolDevices('office', 'add', [desk.agent.device]);
    await grid.corpgrid('pools', 'set', 'office', '--metered', 'allow', '--bandwidth', '2MB/s');
    expect(await attemptsWhenDone(id)).toBe(1);
    expect(await desk.command('status')).toContain('limits of pool office: 16 Mbit/s; metered networks are allowed');
  });
});
