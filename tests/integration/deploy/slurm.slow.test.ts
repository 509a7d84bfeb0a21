import { chmodSync, globSync, mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { createVenv } from '#tests/support/python-venv.ts';

import { startSlurm } from './slurm-cluster.ts';
import { background, type Background, createScaledPool, expectReadmeJob, loginOf, sh, type Variables } from './steps.ts';

/** `pools autoscale` with deploy/slurm/agent.sbatch and a real Slurm. Every test starts and ends without a machine. */

const PATIENT = { timeout: 90_000, interval: 300 };
let grid: Grid;
let slurm: Background;
let autoscaler: Background;
let env: Variables;
const run = (script: string): Promise<string> => sh(script, grid.folder, env);
const eventsOf = async (job: string, trouble = false) =>
  (await grid.client.get(`/api/jobs/${job}/log?limit=1000&trouble=${trouble}`)) as {
    at: number;
    event: string;
    device: string;
    reason: string | null;
  }[];

beforeAll(async () => {
  grid = await startGrid({ more: ['--tls', 'auto'] });
  chmodSync(grid.folder, 0o755);
  slurm = startSlurm(grid.folder);
  env = { ...loginOf(grid), PATH: `${grid.folder}/bin:${process.env['PATH']}`, TMPDIR: grid.folder };
  await vi.waitFor(() => expect(slurm.output()).toContain('Running as primary'), PATIENT);
  await vi.waitFor(() => run('sinfo -h -o %T | grep -x idle'), PATIENT);
  const command = ['sbatch', '--wait', '--cpus-per-task=1', '--mem=6G', path.join(ROOT, 'deploy/slurm/agent.sbatch'), '--idle-exit', '4s'];
  autoscaler = background(['corpgrid', 'pools', 'autoscale', 'hpc', '--max', '2', '--', ...command], {
    cwd: grid.folder,
    env: { ...env, ...loginOf(grid, await createScaledPool(grid, 'hpc')) },
  });
  await vi.waitFor(() => expect(autoscaler.output()).toContain('no demand'), PATIENT);
});

afterEach(async ({ task }) => {
  if (task.result?.state === 'fail') console.error(autoscaler.output(), await run('tail -n 15 corpgrid-*.log; corpgrid jobs'));
  await vi.waitFor(async () => expect([await run('squeue -h'), await grid.client.devices()]).toEqual(['', []]), PATIENT);
  expect(globSync('corpgrid-agent-*', { cwd: grid.folder })).toEqual([]);
});

afterAll(async () => {
  await autoscaler?.stop();
  await slurm.stop('SIGKILL');
  await grid.end();
});

it('a pool grows from nothing, finishes the README’s job, and shrinks to nothing', async () => {
  const before = Date.now();
  const sbatchMs = Number(await run(`sbatch -Q --wait -o bare.log --wrap 'date +%s%3N'; cat bare.log`)) - before;
  await expectReadmeJob(run);
  const [{ id, submittedAt }] = await grid.client.jobs();
  const [{ at, device }] = (await eventsOf(id)).sort((a, b) => a.at - b.at);
  console.info(`sbatch starts a script after ${sbatchMs} ms; the first shard starts ${at - submittedAt} ms after its submission`);
  expect(await grid.client.get(`/api/devices/${device}`)).toMatchObject({ temporary: true, cores: 1, memoryBytes: 6 * 1024 ** 3 });
});

it('a Python map starts its builder, and then more machines', async () => {
  await run('corpgrid pools set hpc --temporary-builders on');
  const folder = path.join(grid.folder, 'python');
  mkdirSync(folder);
  const venv = await createVenv(folder);
  await venv.install(path.join(ROOT, 'sdk/python'));
  writeFileSync(
    path.join(folder, 'squares.py'),
    `import time, corpgrid
with corpgrid.Executor() as grid:
    print(sum(grid.map(lambda x: time.sleep(1) or x * x, range(40))))
with corpgrid.Executor(durable=False) as grid:
    print(sum(grid.submit(abs, -x).result() for x in range(10)))`,
  );
  const known = new Set((await grid.client.jobs()).map(({ id }) => id));
  expect((await venv.run(['squares.py'], env)).stdout).toBe('20540\n45\n');
  const events = await Promise.all((await grid.client.jobs()).flatMap(({ id }) => (known.has(id) ? [] : eventsOf(id))));
  const voters = events.map((all) => new Set(all.filter(({ event }) => event === 'voted').map(({ device }) => device)).size);
  expect(Math.max(...voters), JSON.stringify(events)).toBeGreaterThan(1);
});

it('programs that `scancel` or the time limit ends run again, whether they fail or exit with 0', async () => {
  const program = `trap 'echo partial; exit {code}' TERM; trap 'echo whole; exit 0' USR1; sleep 987 & wait`;
  writeFileSync(path.join(grid.folder, 'program'), program);
  const submitted = await run(`corpgrid run --no-workdir --no-wait --retries 0 --json --grid code=0,1 -- sh -c "$(cat program)"`);
  const { id } = JSON.parse(submitted) as { id: string };
  const seen = new Set<string>();
  /** Waits for two new programs among the processes of Slurm's jobs, and returns their ids in its namespace. */
  const inside = `nsenter --pid=/proc/${slurm.pid}/ns/pid_for_children -m -t ${slurm.pid}`;
  async function nextPrograms(): Promise<string> {
    const find = async (): Promise<string[]> =>
      (await run(`${inside} ps -eo ppid,args`)).match(/\d+(?= sleep 987$)/gm)?.filter((pid) => !seen.has(pid)) ?? [];
    await expect.poll(find, PATIENT).toHaveLength(2);
    const pids = await find();
    for (const pid of pids) seen.add(pid);
    return pids.join(' ');
  }
  /** Slurm then pauses after each process, so the agents get their SIGTERM seconds after their programs. */
  async function delaySignals(): Promise<void> {
    for (const pid of (await run(`${inside} pgrep slurmstepd`)).split('\n')) {
      const strace = background(`${inside} strace -f -e trace=kill -e inject=kill:delay_exit=500000 -p ${pid}`.split(' '));
      await expect.poll(strace.output).toMatch(/attached|No such process/);
    }
  }

  await nextPrograms();
  for (const { endsAt = 0 } of await grid.client.devices()) expect((endsAt - Date.now()) / 3_600_000).toBeCloseTo(4, 0);
  const tokens = await run(`${inside} sh -c 'cat /proc/[0-9]*/environ' | grep -zoP '^CORPGRID_TOKEN=\\K.+' | tr '\\0' '\\n'`);
  const listed = await run(`scontrol -d show jobs; ${inside} ps -eww -o args; cat corpgrid-*.log`);
  for (const token of tokens.split('\n')) expect(listed + autoscaler.output()).not.toContain(token);
  await delaySignals();
  await run('scancel --name corpgrid');
  await nextPrograms();
  await delaySignals();
  await run('for job in $(squeue -h -t running -o %i); do scontrol update job=$job EndTime=now+2; done');
  const last = await nextPrograms();
  // A job that resumes gets SIGCONT too.
  await run(`scancel --full --signal CONT --state running --name corpgrid; ${inside} kill -USR1 ${last}`);

  await expect.poll(() => grid.client.job(id), PATIENT).toMatchObject({ state: 'done' });
  for (const shard of [0, 1]) expect(await (await grid.client.open(`/api/jobs/${id}/shards/${shard}/output`)).text()).toBe('whole\n');
  const interruptions = (await eventsOf(id, true)).map(({ event, reason }) => `${event}: ${reason}`);
  expect(new Set(interruptions)).toEqual(new Set(['released: its agent was stopped']));
  expect(await run(`grep -l 'squeue does not list' corpgrid-*.log | wc -l`)).toBe('4');
  expect(await run('squeue -h -t cancelled,timeout -o %T | sort | xargs')).toBe('CANCELLED CANCELLED TIMEOUT TIMEOUT');
});
