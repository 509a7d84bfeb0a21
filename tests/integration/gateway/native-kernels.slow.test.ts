import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { buildCudaDouble } from '#tests/support/gpu-doubles/build.ts';
import type { AgentProcess, Grid } from '#tests/support/grid.ts';
import { piHits, piText } from '#tests/support/pi-example.ts';
import { SOFTWARE_GPU } from '#tests/support/software-gpu.ts';

import { EXAMPLES } from './visitors.ts';

/** The two GPUs of the CUDA double. */
const NVIDIA_SMI = `#!/bin/sh
echo 'GPU-aaaa, 00000000:17:00.0, Small double, 580.1, 64, 1, 30'
echo 'GPU-bbbb, 00000000:65:00.0, Large double, 580.1, 512, 1, 30'
`;

const PI = (await readFile(path.join(EXAMPLES, 'pi/job.yaml'), 'utf8')).replaceAll('./pi', path.join(EXAMPLES, 'pi/pi'));
/** The driver's first choice is the small GPU, which cannot hold this job's buffer. */
const LARGE = PI.replace('count: 16', 'count: 1').replace('bytes: 16384', 'bytes: 100000000');

async function startCudaAgent(grid: Grid, ...flags: string[]): Promise<AgentProcess> {
  await buildCudaDouble(grid.folder);
  await writeFile(path.join(grid.folder, 'nvidia-smi'), NVIDIA_SMI, { mode: 0o755 });
  await mkdir(path.join(grid.folder, 'sys/class/power_supply'), { recursive: true });
  const environment = { LD_LIBRARY_PATH: grid.folder, PATH: `${grid.folder}:${process.env['PATH']}` };
  return grid.startAgent('cuda', { environment, systemRoot: grid.folder, more: ['--native-kernels', ...flags] });
}

async function submit(grid: Grid, yaml: string): Promise<{ id: string; state: string }> {
  const file = path.join(grid.folder, 'job.yaml');
  await writeFile(file, yaml);
  return JSON.parse((await grid.corpgrid('submit', file, '--json')).stdout) as { id: string; state: string };
}

it('a CUDA machine and a WebGPU machine agree on a kernel and its merge step, and jobs run on the GPU that placement granted', async () => {
  const grid = await startTestGrid();
  const cuda = await startCudaAgent(grid);
  const webgpu = await grid.startAgent('webgpu', { environment: SOFTWARE_GPU });
  await untilPresent(grid, [cuda.device, webgpu.device]);
  const outputOf = async (id: string, shard: number): Promise<string> => (await grid.client.output(id, shard)).text();

  const pi = await submit(grid, PI.replace('count: 16', 'count: 2'));
  expect([pi.state, await outputOf(pi.id, 2)]).toEqual([
    'done',
    piText(
      [0, 1].map((shard) => piHits(shard, 256, 16)),
      4096,
    ),
  ]);
  const results = path.join(grid.folder, 'results');
  await grid.corpgrid('results', pi.id, '--out', results);
  expect(await grid.corpgrid('verify', results, '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });

  const reserved = 'quorum: 1\nresources: { gpu: { vramMiB: 100 } }\n';
  expect((await submit(grid, LARGE + reserved)).state).toBe('done');

  const command = await submit(grid, `version: 1\nname: visible\nworkdir: false\nrun: echo $CUDA_VISIBLE_DEVICES\n${reserved}`);
  expect(await outputOf(command.id, 0)).toBe('GPU-bbbb\n');
});

it('a kernel that reserves no GPU stays off the one that the owner withholds', async () => {
  const grid = await startTestGrid();
  await untilPresent(grid, [(await startCudaAgent(grid, '--gpu', '1')).device]);
  expect((await submit(grid, `${LARGE}quorum: 1\n`)).state).toBe('done');
});
