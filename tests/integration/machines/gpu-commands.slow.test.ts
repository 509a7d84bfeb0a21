import { chmod, mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { landlockAbi } from '#agent/sandbox/own/landlock.ts';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import type { AgentProcess, Grid } from '#tests/support/grid.ts';

/** Real agents and sandboxes with imitated GPUs. */

/** Two cards, with the driver where GKE has it. */
const NVIDIA = {
  'usr/local/nvidia/bin/nvidia-smi': `#!/bin/sh
echo 'GPU-a, 00000000:17:00.0, Tesla T4, 580.1, 15360, 1, 30'
echo 'GPU-b, 00000000:65:00.0, NVIDIA L4, 580.1, 23034, 1, 30'`,
  'usr/local/nvidia/lib64/libcuda.so.1': 'driver\n',
  'proc/driver/nvidia/gpus/0000:17:00.0/information': 'Device Minor: 0',
  'proc/driver/nvidia/gpus/0000:65:00.0/information': 'Device Minor: 1',
  'dev/nvidia0': 'T4\n',
  'dev/nvidia1': 'L4\n',
  'dev/nvidiactl': '',
};
const COVER_PROC = 'mount -t tmpfs tmpfs /proc/driver';

async function writeMachine({ folder }: Grid, files: Readonly<Record<string, string>>): Promise<string> {
  const root = path.join(folder, 'machine');
  await mkdir(path.join(root, 'sys/class/power_supply'), { recursive: true });
  for (const [name, text] of Object.entries(files)) {
    await mkdir(path.dirname(path.join(root, name)), { recursive: true });
    await writeFile(path.join(root, name), text);
    await chmod(path.join(root, name), 0o777);
  }
  return root;
}

async function startInContainer(grid: Grid, mounts: string, own = false): Promise<AgentProcess> {
  // The real root needs the user `nobody`, which such a user namespace lacks.
  const asRoot = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const wrapper = ['unshare', ...asRoot, '--mount', 'sh', '-ec', `${mounts}; exec "$@"`, 'sh'];
  const agent = await grid.startAgent('pod', { systemRoot: await writeMachine(grid, NVIDIA), wrapper, own });
  await untilPresent(grid, [agent.device]);
  return agent;
}

async function outputOf(grid: Grid, flags: string, script: string): Promise<string> {
  const { code, stdout, stderr } = await grid.corpgrid('run', '--no-workdir', ...flags.split(' '), '--', 'sh', '-ec', script);
  expect(code, stderr).toBe(0);
  return stdout;
}

async function expectWait(grid: Grid, flags: string, text: RegExp): Promise<void> {
  const { stdout } = await grid.corpgrid('run', '--no-workdir', '--no-wait', '--json', ...flags.split(' '), '--', 'true');
  const { id } = JSON.parse(stdout) as { id: string };
  await expect.poll(async () => JSON.stringify((await grid.client.job(id)).waiting ?? null)).toMatch(text);
}

it('under NVIDIA’s mounts and with a second /proc, a command opens the chosen GPU in the full sandbox', async () => {
  const grid = await startTestGrid();
  await startInContainer(grid, `mount --rbind /proc /mnt; ${COVER_PROC}`);
  const script = 'cat <>/dev/nvidia1; cat /run/gpu/lib/libcuda.so.1; echo /dev/nvidia*; set -- /proc/[0-9]*; echo $#; test ! -e /mnt';
  expect(await outputOf(grid, '--gpu-memory 24G', script)).toBe('L4\ndriver\n/dev/nvidia1 /dev/nvidiactl\n2\n');
  for (const type of ['T4', 'L4']) expect(await outputOf(grid, `--cache --gpu-type ${type}`, 'cat /dev/nvidia?')).toBe(`${type}\n`);
  await expectWait(grid, '--gpu-memory 25G', /a GPU with at least 25.*1 × NVIDIA L4 \(24.*1 × Tesla T4 \(16/);
});

it('without a second /proc, the agent names the mount, and a command opens its GPU in the grade "own"', async () => {
  const grid = await startTestGrid();
  const agent = await startInContainer(grid, COVER_PROC, true);
  expect(agent.output()).toMatch(/the mount on \/proc\/driver .*\/root\/proc/);
  const other = (await landlockAbi(['/usr/bin/perl'])) > 0 ? 'closed' : 'T4';
  const script = `cd ${grid.folder}/machine/dev; cat <>nvidia1; cat nvidia0 || echo closed
    echo $CUDA_VISIBLE_DEVICES; sh -c 'printf cuda >/proc/self/task/$$/comm'`;
  expect(await outputOf(grid, '--gpu-type L4', script)).toBe(`L4\n${other}\nGPU-b\n`);
});

it('a command gets no card whose device is missing or closed, and a display chip only on request', async () => {
  const grid = await startTestGrid();
  const files: Record<string, string> = { 'dev/dri/renderD0': 'chip\n', 'dev/dri/renderD1': '' };
  for (const bus of [0, 1, 2]) {
    const folder = `sys/bus/pci/devices/0000:0${bus}:02.0`;
    files[`${folder}/class`] = '0x030000';
    files[`${folder}/vendor`] = '0x8086';
    files[`${folder}/drm/renderD${bus}`] = '';
  }
  const systemRoot = await writeMachine(grid, files);
  await chmod(path.join(systemRoot, 'dev/dri/renderD1'), 0);
  const { device } = await grid.startAgent('desk', { systemRoot });
  await untilPresent(grid, [device]);
  await expectWait(grid, '--gpus 1', /unplaceable.*2 × Intel.*not offered.*--gpu-type integrated/);
  expect((await grid.corpgrid('devices', device)).stdout).toMatch(/GPU 1 is not offered: .*Permission denied.*\nGPU 2 .*no device file/);
  expect(await outputOf(grid, '--gpu-type integrated', 'cat /dev/dri/*')).toBe('chip\n');
});
