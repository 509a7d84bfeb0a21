import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { beforeAll, describe, expect, it } from 'vitest';

import type { AgentProcess, Grid } from '#tests/support/grid.ts';
import { laptop } from '#tests/support/laptop.ts';
import { childrenOf, isAlive } from '#tests/support/process-list.ts';
import { wordsOf } from '#tests/support/run-kernel.ts';
import { hasSoftwareGpu, SOFTWARE_GPU } from '#tests/support/software-gpu.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid, untilPresent } from './grid-under-test.ts';

/** Several seconds on a software driver, so that the interruption falls into the middle. */
const [STEPS, ROUNDS] = [1500, 150_000];
const SHADER = `
@group(0) @binding(1) var<storage, read_write> output: array<u32>;
@group(0) @binding(2) var<uniform> step: u32;
@group(0) @binding(3) var<storage, read_write> state: array<u32>;
@compute @workgroup_size(4) fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  var x = state[id.x] + id.x + step;
  for (var n = 0u; n < ${ROUNDS}u; n++) { x = (x ^ (x >> 15u)) * 2246822519u + n; }
  state[id.x] = x;
  output[id.x] ^= x;
}`;

function expectedOutput(thread: number): number {
  let [x, output] = [0, 0];
  for (let step = 0; step < STEPS; step++) {
    x = (x + thread + step) | 0;
    for (let n = 0; n < ROUNDS; n++) x = (Math.imul(x ^ (x >>> 15), 2_246_822_519) + n) | 0;
    output ^= x;
  }
  return output >>> 0;
}

interface RunningKernel {
  readonly grid: Grid;
  readonly id: string;
  readonly first: AgentProcess;
  readonly unplug: () => Promise<void>;
}

function logged(grid: Grid, text: string): { steps: number }[] {
  const lines = grid.coordinator.output().split('\n');
  return lines.flatMap((line) => (line.includes(text) ? [JSON.parse(line) as { steps: number }] : []));
}

async function stderrOf(grid: Grid, id: string): Promise<string> {
  const { stdout, stderr } = await grid.corpgrid('logs', id, '--stderr');
  return stdout + stderr;
}

/** Starts the kernel on the only agent of a new grid. */
async function startKernel(everySeconds: number): Promise<RunningKernel> {
  const grid = await startTestGrid({ logLevel: 'info' });
  const { systemRoot, plug } = await laptop(path.join(grid.folder, 'machine'));
  const first = await grid.startAgent('a', { environment: SOFTWARE_GPU, systemRoot });
  await untilPresent(grid, [first.device]);
  const kernel = { workgroups: [1], outputBytes: 16, steps: STEPS, buffers: [{ name: 'state', bytes: 16 }] };
  const job = { version: 1, name: 'walk', kind: 'kernel', module: './walk.wgsl', kernel, quorum: 1, checkpoint: { everySeconds } };
  await writeFile(path.join(grid.folder, 'walk.wgsl'), SHADER);
  await writeFile(path.join(grid.folder, 'job.json'), JSON.stringify(job));
  const { stdout } = await grid.corpgrid('submit', path.join(grid.folder, 'job.json'), '--no-wait', '--json');
  const { id } = JSON.parse(stdout) as { id: string };
  await waitUntil('it reports progress', async () => ((await grid.client.job(id)).progress?.fraction ?? 0) > 0);
  return { grid, id, first, unplug: () => plug(0) };
}

describe.runIf(hasSoftwareGpu)('a kernel resumes on another agent and ends with the same bytes', () => {
  /** No periodic checkpoint falls within a test. */
  const NEVER = 86_400;
  let expected: number[];
  beforeAll(() => void (expected = [0, 1, 2, 3].map(expectedOutput)));

  /** Returns the state of the first attempt. */
  async function finishElsewhere({ grid, id, first }: RunningKernel): Promise<string | undefined> {
    const second = await grid.startAgent('b', { environment: SOFTWARE_GPU });
    await waitUntil('the job is done', async () => (await grid.client.job(id)).state === 'done', 200_000);
    const [resumed] = logged(grid, 'a shard resumes from a checkpoint');
    expect(resumed).toMatchObject({ device: second.device, of: first.device });
    expect(await stderrOf(grid, id)).toContain(`resumed from the checkpoint of step ${resumed?.steps}`);
    expect(wordsOf(await (await grid.client.output(id, 0)).bytes())).toEqual(expected);
    return (await grid.client.shard(id, 0)).attempts[0]?.state;
  }

  const untilCheckpoint = ({ grid }: RunningKernel): Promise<void> =>
    waitUntil('a checkpoint is kept', () => logged(grid, 'checkpoint kept').length > 0);
  const untilReleased = ({ grid, id }: RunningKernel): Promise<void> =>
    waitUntil('it is released', async () => (await grid.client.shard(id, 0)).attempts[0]?.state === 'released', 200_000);

  it('when its agent is killed', async () => {
    const running = await startKernel(1);
    await untilCheckpoint(running);
    await running.first.kill();
    await finishElsewhere(running);
  });

  it('when Ctrl-C stops its agent, which leaves no process and no failed attempt', async () => {
    const running = await startKernel(1);
    await untilCheckpoint(running);
    const withDescendants = (pid: number): number[] => [pid, ...childrenOf(pid).flatMap(withDescendants)];
    const processes = withDescendants(running.first.pid);
    expect(processes.length).toBeGreaterThan(1);
    process.kill(running.first.pid, 'SIGINT');
    await waitUntil('its processes have ended', () => !processes.some(isAlive));
    expect(await running.first.stop()).toBe(130);
    expect(await finishElsewhere(running)).not.toBe('failed');
  });

  it('when its machine is drained', async () => {
    const running = await startKernel(NEVER);
    expect(await running.grid.corpgrid('drain', running.first.device, '--grace', '2')).toMatchObject({ code: 0 });
    await untilReleased(running);
    await finishElsewhere(running);
  });

  it('when its machine is on battery and keeps no suspended work', async () => {
    const running = await startKernel(NEVER);
    const state = path.join(running.grid.folder, running.first.name);
    expect(await running.grid.corpgrid('agent', 'set', '--suspended-memory', '0', '--state', state)).toMatchObject({ code: 0 });
    await running.unplug();
    await untilReleased(running);
    await finishElsewhere(running);
  });
});
