import { execFile } from 'node:child_process';
import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { readKernelFile } from '#runtime/os/processes.ts';
import { untilOver } from '#tests/support/fault-job.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { pythonWith } from '../../scripts/python.ts';
import { endWithoutLeak, untilPresent } from './grid-under-test.ts';

/** Two people share real agents whose slots and memory are full. */

const WAIT_MS = 120_000;
const POLL = { timeout: WAIT_MS, interval: 2_000 };
/** It computes until SIGUSR2, and prints when it started, its number of steps and their result. */
const compute = (name: string): string =>
  `$SIG{USR2} = sub { $end = 1 }; $0 = "${name}"; $x = 1; until ($end) { $x = $x * 48271 % 2147483647; $n++ } print "$^T $n $x"`;
/** Its handler needs longer than a returning user would allow a program without one. */
const SAVES = `$file = "$ENV{CORPGRID_CHECKPOINT_DIR}/state"; if (open $in, "<", $file) { print <$in>; exit }
  $SIG{USR1} = sub { sleep 2; open $out, ">", $file; print $out "saved"; close $out }; $0 = "saves"; sleep 1 while 1`;

let grid: Grid;
let agent: AgentProcess;
const keys = { ana: '', ben: '' };
type Person = keyof typeof keys;
const loginOf = (person: Person) => ({ CORPGRID_URL: grid.url, CORPGRID_KEY: keys[person], CORPGRID_CREDENTIALS: 'none' });

async function as(person: Person, ...args: string[]): Promise<string> {
  const ended = await runCorpgrid(args, loginOf(person));
  expect(ended).toMatchObject({ code: 0 });
  return ended.stdout;
}

const read = (pid: number, file: string): string => readKernelFile(`/proc/${pid}/${file}`);
const childrenOf = (pid: number): number[] => read(pid, `task/${pid}/children`).match(/\d+/g)?.map(Number) ?? [];
const below = (pid: number): number[] => childrenOf(pid).flatMap((child) => [child, ...below(child)]);
const programs = (name: string): number[] => below(agent.pid).filter((pid) => read(pid, 'comm') === `${name}\n`);
const frozen = (name: string): number => programs(name).filter((pid) => /\) t/i.test(read(pid, 'stat'))).length;

async function submit(person: Person, name: string, script: string, ...flags: string[]): Promise<string> {
  return JSON.parse(await as(person, 'run', '--no-workdir', '--no-wait', '--json', '--name', name, ...flags, '--', 'perl', '-e', script))
    .id;
}

async function start(person: Person, name: string, count: number) {
  const id = await submit(person, name, compute(name), '--array', `1-${count}`);
  await waitUntil(`${name} runs`, () => programs(name).length === count, WAIT_MS);
  return { id, name, count, startedBy: Date.now() };
}

/** Ends the programs. Each must be the one that `start` saw, with all its steps. */
async function finish({ id, name, count, startedBy }: Awaited<ReturnType<typeof start>>): Promise<void> {
  await expect.poll(() => frozen(name), POLL).toBe(0);
  for (const pid of programs(name)) process.kill(pid, 'SIGUSR2');
  expect((await untilOver(grid.client, id)).state).toBe('done');
  for (let shard = 0; shard < count; shard++) {
    const [startedAt, steps, result] = (await (await grid.client.output(id, shard)).text()).split(' ').map(Number);
    let power = 1n;
    for (const bit of steps.toString(2)) power = (power * power * (bit === '1' ? 48271n : 1n)) % 2147483647n;
    expect((await grid.client.shard(id, shard)).attempts).toMatchObject([{ state: 'voted' }]);
    expect([startedAt * 1_000 <= startedBy, result]).toEqual([true, Number(power)]);
  }
}

describe.runIf(process.platform === 'linux')('a full grid', { timeout: 600_000 }, () => {
  beforeAll(async () => {
    grid = await startGrid({ logLevel: 'info' });
    agent = await grid.startAgent('server', { slots: 2 });
    await untilPresent(grid, [agent.device]);
    await grid.client.put(`/api/builders/${agent.device}`, {});
    for (const name of ['ana', 'ben'] as const) keys[name] = (await grid.client.createKey({ name, role: 'submitter' })).key;
    await as('ana', 'agent', 'set', '--memory', '5G', '--state', path.join(grid.folder, 'server'));
    await waitUntil('the limit applies', async () => JSON.stringify(await grid.client.devices()).includes('"memoryMiB":5120'));
  });
  afterAll(() => endWithoutLeak(grid));

  it('suspends a shard for a colleague and for a pause, and loses no work when its coordinator is killed meanwhile', async () => {
    const sweep = await start('ana', 'sweep', 2);
    const urgent = await start('ben', 'urgent', 1);
    await expect.poll(() => frozen('sweep'), POLL).toBe(1);
    await expect.poll(() => as('ana', 'jobs', 'sweep', '--why'), POLL).toContain('1 shard is suspended to make room for other work');
    expect(await as('ana', 'agent', 'status', '--state', path.join(grid.folder, 'server'))).toContain('it made room for other work');
    expect(await as('ben', 'pause', '--now', 'urgent')).toContain('1 shard is suspended');
    await expect.poll(() => [frozen('sweep'), frozen('urgent')], POLL).toEqual([0, 1]);
    const other = await start('ben', 'other', 1);

    await grid.coordinator.kill();
    await grid.restartCoordinator();
    await untilPresent(grid, [agent.device]);
    await finish(other);
    await finish(sweep);
    expect([frozen('urgent'), agent.output().match(/a shard may continue/g)?.length]).toEqual([1, 2]);
    await as('ben', 'resume', 'urgent');
    await finish(urgent);
  });

  it('builds an environment and runs a Python call behind long shards', async () => {
    const sweep = await start('ana', 'long', 2);
    const cwd = path.join(grid.folder, 'project');
    await mkdir(cwd);
    await writeFile(
      path.join(cwd, 'call.py'),
      'import corpgrid\nwith corpgrid.Executor(1) as grid: print(grid.submit(pow, 2, 10).result())',
    );
    const env = { ...process.env, ...loginOf('ben'), PYTHONPATH: path.resolve('sdk/python/src') };
    const call = promisify(execFile)(pythonWith('dev'), ['call.py'], { cwd, env });
    onTestFinished(() => void call.child.kill());
    expect((await call).stdout).toBe('1024\n');
    expect(await grid.client.environments()).toHaveLength(1);
    await finish(sweep);
  });

  it('releases a shard whose memory is needed after a last checkpoint, without a retry', async () => {
    const id = await submit('ana', 'saves', SAVES, '--priority=-1', '--checkpoint', '1h', '--checkpoint-signal', 'SIGUSR1');
    await waitUntil('it runs', () => programs('saves').length === 1, WAIT_MS);
    const large = await submit('ben', 'large', 'print 1', '--memory', '5G');
    for (const job of [large, id]) expect((await untilOver(grid.client, job)).state).toBe('done');
    expect(await (await grid.client.output(id, 0)).text()).toBe('saved');
    const reason = 'it made room for other work; it left a checkpoint';
    expect((await grid.client.shard(id, 0)).attempts).toMatchObject([{ state: 'released', reason }, { state: 'voted' }]);
  });
});
