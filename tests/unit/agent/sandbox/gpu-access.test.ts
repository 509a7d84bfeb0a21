import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { gpuMounts } from '#agent/sandbox/bubblewrap/system-view.ts';
import { gpuAccess, grantedAccess, grantedName } from '#agent/sandbox/gpu-access.ts';
import { parseLoaderCache } from '#agent/sandbox/gpu-libraries.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function treeOf(files: Readonly<Record<string, string>>): Promise<string> {
  const root = await temporaryFolder('gpu-access');
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(path.dirname(path.join(root, name)), { recursive: true });
    writeFileSync(path.join(root, name), text);
  }
  return root;
}

const gpu = (backend: FoundGpu['backend'], pci: string, uuid: string): FoundGpu => ({
  name: uuid,
  backend,
  pci,
  uuid,
  memoryBytes: 1,
  integrated: false,
  driver: null,
});

const FOUND = [gpu('cuda', '0000:17:00.0', 'GPU-a'), gpu('cuda', '0000:65:00.0', 'GPU-b'), gpu('vulkan', '0000:03:00.0', 'c')];

/** The names of the device files, and CUDA_VISIBLE_DEVICES. */
async function visibleTo(indices: readonly number[] | undefined, found: readonly FoundGpu[], environment = {}): Promise<unknown[]> {
  const nodes = ['nvidia0', 'nvidia1', 'nvidiactl', 'nvidia-uvm', 'nvidia-caps/nvidia-cap21', 'kfd', 'sda'];
  const root = await treeOf({
    ...Object.fromEntries([...nodes, 'dri/card0', 'dri/renderD128', 'dri/renderD129'].map((name) => [`dev/${name}`, ''])),
    'proc/driver/nvidia/gpus/0000:17:00.0/information': 'Model: \t\t NVIDIA L4\nDevice Minor: \t 1\n',
    'proc/driver/nvidia/gpus/0000:65:00.0/information': 'Model: \t\t NVIDIA L4\nDevice Minor: \t 0\n',
    'sys/bus/pci/devices/0000:65:00.0/drm/renderD129/dev': '',
    'sys/bus/pci/devices/0000:03:00.0/drm/renderD128/dev': '',
  });
  const grants = indices?.map((index) => ({ index }));
  const access = grantedAccess(gpuAccess(environment, found, root), grants);
  const names = access.devices.map((file) => path.basename(file));
  return [names.sort().join(' '), access.environment['CUDA_VISIBLE_DEVICES']];
}

describe.runIf(process.platform === 'linux')('access to GPUs', () => {
  it.each([
    [[0], 'nvidia-uvm nvidia1 nvidiactl', '0'],
    [[1], 'nvidia-uvm nvidia0 nvidiactl renderD129', '0'],
    [[2], 'kfd renderD128', '-1'],
    [[1, 0], 'nvidia-uvm nvidia0 nvidia1 nvidiactl renderD129', '0,1'],
    [undefined, 'kfd nvidia-uvm nvidia0 nvidia1 nvidiactl renderD128 renderD129', undefined],
  ])('with the grants %j has only their devices', async (indices, devices, visible) => {
    expect(await visibleTo(indices, FOUND)).toEqual([devices, visible]);
  });

  it('without a grant leaves out the GPUs that the owner withholds', async () => {
    const found = FOUND.map((each, at) => ({ ...each, isWithheld: at !== 1 }));
    expect(await visibleTo(undefined, found)).toEqual(['nvidia-uvm nvidia0 nvidiactl renderD129', '0']);
  });

  it.each([
    [[0], {}, 'MIG-a'],
    [[0], { CUDA_VISIBLE_DEVICES: 'MIG-b' }, 'MIG-b'],
    [undefined, { CUDA_VISIBLE_DEVICES: 'MIG-b' }, 'MIG-b'],
  ])('with the grants %j and the agent’s variables %j has one MIG instance and its capabilities', async (indices, environment, visible) => {
    const found = [{ ...gpu('cuda', '0000:17:00.0', 'GPU-a'), migInstances: ['MIG-a', 'MIG-b'] }];
    expect(await visibleTo(indices, found, environment)).toEqual(['nvidia-cap21 nvidia-uvm nvidia1 nvidiactl', visible]);
  });

  it('under WSL names the GPU by its UUID, and has the driver store and nvidia-smi', async () => {
    const root = await treeOf({ 'dev/dxg': '', 'usr/lib/wsl/lib/nvidia-smi': '', 'usr/lib/wsl/drivers/nv.inf/libcuda.so.1.1': '' });
    const access = grantedAccess(gpuAccess({}, FOUND, root), [{ index: 1 }]);
    expect(access).toMatchObject({ environment: { CUDA_VISIBLE_DEVICES: 'GPU-b' }, driverStore: `${root}/usr/lib/wsl/drivers` });
    expect(gpuMounts(access, { folder: root, layout: 'root' })).toContain('/run/gpu/bin/nvidia-smi');
  });

  it.each([
    ['lib/libz.so', true],
    ['lib/libnvrtc.so.12', false],
    ['lib/python3.12/site-packages/nvidia/cuda_nvrtc/lib/libnvrtc.so.12', false],
  ])('decides whether an environment with %s gets the machine’s NVRTC', async (file, isMounted) => {
    const access = gpuAccess({ LD_LIBRARY_PATH: await treeOf({ 'libnvrtc.so.12': '' }) }, [], await treeOf({}));
    const mounts = gpuMounts(access, { folder: await treeOf({ [file]: '' }), layout: 'prefix' });
    expect(mounts.includes('/run/gpu/lib/libnvrtc.so.12')).toBe(isMounted);
  });

  it('leaves a command’s PATH alone', async () => {
    const root = await treeOf({ 'libnvrtc.so.13': '' });
    const machine = gpuAccess({ PATH: root, CUDA_PATH: root, LD_LIBRARY_PATH: root }, FOUND, root);
    expect(Object.keys(grantedAccess(machine, [{ index: 0 }]).environment)).toEqual(['LD_LIBRARY_PATH', 'CUDA_VISIBLE_DEVICES']);
  });

  it('mounts the driver’s libraries from LD_LIBRARY_PATH, and no other file of that folder', async () => {
    const root = await treeOf({ 'libcuda.so.1': '', 'libprivate.so': '' });
    const access = gpuAccess({ LD_LIBRARY_PATH: root }, [], root);
    expect(access.environment).toEqual({ LD_LIBRARY_PATH: `/run/gpu/lib:${root}` });
    expect(gpuMounts(access).filter((arg) => arg.includes('.so'))).toEqual([`${root}/libcuda.so.1`, '/run/gpu/lib/libcuda.so.1']);
  });

  it('takes the 64-bit driver libraries from the loader’s cache', () => {
    const listing = `4 libs found in cache \`/etc/ld.so.cache'
\tlibnvidia-ml.so.1 (libc6,x86-64) => /opt/nvidia/libnvidia-ml.so.1
\tlibcudart.so.12 (libc6,x86-64) => /usr/local/cuda/lib64/libcudart.so.12
\tlibcuda.so.1 (libc6) => /lib/i386-linux-gnu/libcuda.so.1
\tlibcuda.so.1 (libc6,x86-64, OS ABI: Linux 2.3.99) => /lib/x86_64-linux-gnu/libcuda.so.1`;
    expect(parseLoaderCache(listing)).toEqual(['/opt/nvidia/libnvidia-ml.so.1', '/lib/x86_64-linux-gnu/libcuda.so.1']);
  });
});

it.each([
  ['the granted GPU', { index: 1 }, 'none', 'card'],
  ['no GPU without a grant', undefined, 'integrated', undefined],
  ['an offered GPU if a card is withheld', undefined, 'card', 'integrated'],
])('WebGPU on Windows is given the name of %s', (_what, grant, withheld, expected) => {
  const each = ['integrated', 'card'].map((name) => ({
    ...gpu('vulkan', '', name),
    integrated: name === 'integrated',
    isWithheld: name === withheld,
    devices: [],
  }));
  expect(grantedName({ devices: [], environment: {}, each }, grant, 'win32')).toBe(expected);
});
