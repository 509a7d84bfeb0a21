import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';

import { cudaSelector, type FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import { filesIn, findGpuLibraries } from './gpu-libraries.ts';
import { GPU_LIBRARY_PATH, type GpuAccess } from './process-tree.ts';

/** Device files of the vendors' GPU drivers. */
const DEVICES = /^(nvidia(\d+|ctl|-uvm|-uvm-tools|-modeset)|kfd|dxg)$/;
/** The device files that serve all GPUs of a vendor. `dxg` is the only one under WSL. */
const SHARED_DEVICES = { nvidia: /^(nvidia(ctl|-uvm|-uvm-tools|-modeset)|dxg)$/, other: /^(kfd|dxg)$/ };
const RENDER_NODE = /^renderD\d+$/;
/** Environment variables that the operator may have set for a GPU driver's library. */
const SETTINGS = ['VK_DRIVER_FILES', 'VK_ICD_FILENAMES', 'LD_LIBRARY_PATH', 'CORPGRID_SOFTWARE_GPU'];
/** An invalid index hides all GPUs from CUDA. Windows treats an empty variable as unset. */
const NO_CUDA_DEVICE = '-1';
const NVIDIA_SMI = ['usr/bin/nvidia-smi', 'usr/lib/wsl/lib/nvidia-smi', 'usr/local/nvidia/bin/nvidia-smi'];
const WSL_DRIVER_STORE = 'usr/lib/wsl/drivers';

interface OfferedGpu extends FoundGpu {
  /** A job may use the GPU only with a grant. */
  readonly isWithheld?: boolean | undefined;
}

/** Access to all GPUs of the machine. */
export interface MachineGpus extends GpuAccess {
  /** In the order of `capabilities.gpus`, each with the device files that it needs. */
  readonly each?: readonly (OfferedGpu & Pick<GpuAccess, 'devices'>)[];
}

/**
 * What a sandboxed process needs to use this machine's GPUs.
 *
 * @param root the folder that stands for `/`; tests pass a fake tree
 */
export function gpuAccess(
  environment: Readonly<Record<string, string | undefined>> = process.env,
  found: readonly OfferedGpu[] = [],
  root = '/',
): MachineGpus {
  const dev = path.join(root, 'dev');
  if (root === '/') createUvmDevices();
  const devices = process.platform === 'linux' ? [...filesIn(dev, DEVICES), ...filesIn(path.join(dev, 'dri'), RENDER_NODE)] : [];
  const libraries = findGpuLibraries(
    environment,
    devices.some((file) => SHARED_DEVICES.nvidia.test(path.basename(file))),
  );
  const settings = SETTINGS.flatMap((name) => (environment[name] === undefined ? [] : [[name, environment[name]] as const]));
  const hasOneNvidia = found.filter(({ backend }) => backend === 'cuda').length === 1;
  const existing = (...files: string[]): string[] => files.map((file) => path.join(root, file)).filter((file) => existsSync(file));
  return {
    devices,
    libraries,
    programs: existing(...NVIDIA_SMI).slice(0, 1),
    driverStore: existing(WSL_DRIVER_STORE)[0],
    environment: { ...Object.fromEntries(settings), ...searchPath(libraries, environment['LD_LIBRARY_PATH']) },
    each: found.map((gpu) => ({ ...gpu, uuid: cudaSelector(gpu, environment), devices: devicesOf(gpu, devices, root, hasOneNvidia) })),
  };
}

/** CUDA needs the UVM device files. Its library would create them on first use with this setuid program, which cannot work in a sandbox. */
function createUvmDevices(): void {
  if (!existsSync('/dev/nvidiactl') || existsSync('/dev/nvidia-uvm')) return;
  spawnSync('nvidia-modprobe', ['-u', '-c=0'], { stdio: 'ignore', timeout: 10_000 });
}

function searchPath(libraries: readonly string[], given: string | undefined): Record<string, string> {
  if (libraries.length === 0 || process.platform !== 'linux') return {};
  return { LD_LIBRARY_PATH: given ? `${GPU_LIBRARY_PATH}:${given}` : GPU_LIBRARY_PATH };
}

function devicesOf({ backend, pci, migInstances = [] }: FoundGpu, all: readonly string[], root: string, isOnlyNvidia: boolean): string[] {
  const own =
    pci === null ? [] : filesIn(path.join(root, 'sys/bus/pci/devices', pci, 'drm'), RENDER_NODE).map((file) => path.basename(file));
  if (backend === 'cuda' && pci !== null) {
    const numbered = all.map((file) => path.basename(file)).filter((name) => /^nvidia\d+$/.test(name));
    // The number in a device's name need not follow the order of the PCI addresses.
    const minor = /^Device Minor:\s*(\d+)/m.exec(readKernelFile(path.join(root, 'proc/driver/nvidia/gpus', pci, 'information')))?.[1];
    if (minor !== undefined) own.push(`nvidia${minor}`);
    // A container may cover that file, which does not matter if it has a single GPU.
    else if (numbered.length === 1 && isOnlyNvidia) own.push(...numbered);
  }
  const shared = backend === 'cuda' ? SHARED_DEVICES.nvidia : SHARED_DEVICES.other;
  const migCapabilities = migInstances.length === 0 ? [] : filesIn(path.join(root, 'dev/nvidia-caps'), /^nvidia-cap\d+$/);
  return [...all.filter((file) => own.includes(path.basename(file)) || shared.test(path.basename(file))), ...migCapabilities];
}

/**
 * Access to the granted GPUs and to no other. Without grants it is access to all that the owner offers.
 *
 * @param hidesDevices whether the sandbox has only the device files that it is given
 */
export function grantedAccess(
  machine: MachineGpus,
  grants: readonly { readonly index: number }[] | undefined,
  hidesDevices = true,
): GpuAccess {
  const { each = [], ...all } = machine;
  if (grants === undefined && each.every(({ isWithheld, migInstances }) => isWithheld !== true && migInstances === undefined)) return all;
  const granted = grants?.flatMap(({ index }) => each[index] ?? []) ?? each.filter(({ isWithheld }) => isWithheld !== true);
  const nvidia = granted.filter(({ backend, uuid }) => backend === 'cuda' && uuid !== null);
  // CUDA numbers only the GPUs whose device files it finds. Some programs, such as vLLM, accept numbers but no UUIDs.
  const hasOwnFiles = nvidia.every(
    ({ devices, migInstances }) => migInstances === undefined && devices.some((file) => /nvidia\d+$/.test(file)),
  );
  const visible = nvidia.map(({ uuid }, n) => (hidesDevices && hasOwnFiles ? n : uuid));
  return {
    ...all,
    devices: [...new Set(granted.flatMap(({ devices }) => devices))],
    environment: { ...all.environment, CUDA_VISIBLE_DEVICES: visible.join(',') || NO_CUDA_DEVICE },
  };
}

/**
 * The name by which WebGPU and Metal select a GPU, where there are several and no device files that could hide the others. Without a grant
 * they choose for themselves, unless they might choose a withheld card.
 */
export function grantedName(
  { each = [] }: MachineGpus,
  grant: { readonly index: number } | undefined,
  platform = process.platform,
): string | undefined {
  if (platform === 'linux' || each.length < 2) return undefined;
  if (grant !== undefined) return each[grant.index]?.name;
  const withholdsCard = each.some(({ isWithheld, integrated }) => isWithheld === true && !integrated);
  return withholdsCard ? each.find(({ isWithheld }) => isWithheld !== true)?.name : undefined;
}
