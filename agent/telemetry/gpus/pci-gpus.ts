import { access, constants, readdir, readFile } from 'node:fs/promises';
import path from 'node:path';

import { type FoundGpu, type GpuReading, MIB } from './found-gpu.ts';

/** AMD and Intel GPUs as Linux shows them in /sys. Their drivers are part of the kernel, so no program is needed. */

export interface PciGpu extends FoundGpu {
  readonly pci: string;
}

export interface PciGpus {
  readonly gpus: readonly PciGpu[];
  /** Whether there are NVIDIA GPUs, whose values only their own driver reports. */
  readonly hasNvidia: boolean;
}

const DEVICES = 'sys/bus/pci/devices';
const MAKERS: Readonly<Record<string, string>> = { '1002': 'AMD', '8086': 'Intel' };
const NVIDIA = '10de';
/** A GPU with less memory than this is integrated. An APU may also reserve more. */
const INTEGRATED_BYTES = 1024 * MIB;
/** Intel's integrated GPUs are on the root bus, at 00:02.0, and cards never are. */
const ROOT_BUS = /^[0-9a-f]+:00:/;

export async function findPciGpus(root: string): Promise<PciGpus> {
  const addresses: string[] = await readdir(path.join(root, DEVICES)).catch(() => []);
  const gpus: PciGpu[] = [];
  let hasNvidia = false;
  for (const pci of addresses.sort()) {
    const folder = path.join(root, DEVICES, pci);
    // Display controllers of all kinds.
    if (!(await textOf(folder, 'class'))?.startsWith('0x03')) continue;
    const vendor = (await textOf(folder, 'vendor'))?.slice(2) ?? '';
    hasNvidia ||= vendor === NVIDIA;
    const maker = MAKERS[vendor];
    if (maker === undefined) continue;
    const product = (await textOf(folder, 'device'))?.slice(2) ?? '';
    const memoryBytes = await ownMemory(folder);
    // The xe driver does not report the size, and neither does a device without a driver.
    const isSizeUnknown = memoryBytes === 0 && !ROOT_BUS.test(pci);
    const integrated = (memoryBytes < INTEGRATED_BYTES && !isSizeUnknown) || (await isAmdApu(folder));
    gpus.push({
      name: `${maker} ${(await productName(root, vendor, product)) ?? `GPU ${vendor}:${product}`}`,
      backend: 'vulkan',
      memoryBytes: integrated ? 0 : memoryBytes,
      ...(isSizeUnknown && { isSizeUnknown }),
      ...((await isAccessible(root, folder)) && { isAccessible: true }),
      integrated,
      driver: await driverOf(root, folder),
      uuid: (await textOf(folder, 'unique_id')) ?? null,
      pci,
    });
  }
  return { gpus, hasNvidia };
}

export async function readPciGpu(root: string, pci: string): Promise<GpuReading> {
  const folder = path.join(root, DEVICES, pci);
  // Intel's drivers report memory use only to root.
  const used = await numberOf(folder, 'mem_info_vram_used');
  const [sensors] = await readdir(path.join(folder, 'hwmon')).catch(() => []);
  const sensor = async (name: string): Promise<number | null> =>
    sensors === undefined ? null : numberOf(path.join(folder, 'hwmon', sensors), name);
  const milli = await sensor('temp1_input');
  // In microwatts. amdgpu has one file or the other, depending on the GPU.
  const micro = (await sensor('power1_average')) ?? (await sensor('power1_input'));
  return { usedBytes: used, celsius: milli === null ? null : milli / 1_000, ...(micro !== null && { watts: Math.round(micro / 1e6) }) };
}

/** amdgpu has a sensor for the northbridge's voltage only on an APU, however much memory the firmware reserves for it. */
async function isAmdApu(folder: string): Promise<boolean> {
  const [sensors = ''] = await readdir(path.join(folder, 'hwmon')).catch(() => []);
  return (await textOf(path.join(folder, 'hwmon', sensors), 'in1_label')) === 'vddnb';
}

/** The check includes the device rules of the agent's cgroup. */
async function isAccessible(root: string, folder: string): Promise<boolean> {
  const node = (await readdir(path.join(folder, 'drm')).catch(() => [])).find((name) => name.startsWith('renderD'));
  if (node === undefined) return false;
  return access(path.join(root, 'dev/dri', node), constants.R_OK | constants.W_OK).then(
    () => true,
    () => false,
  );
}

/** amdgpu and early versions of xe report the size of the GPU's memory in the device's folder, and i915 in the card's. */
async function ownMemory(folder: string): Promise<number> {
  const amd = await numberOf(folder, 'mem_info_vram_total');
  if (amd !== null) return amd;
  const tiles = (await readdir(folder).catch(() => [])).filter((name) => /^tile\d+$/.test(name));
  const cards = (await readdir(path.join(folder, 'drm')).catch(() => [])).filter((name) => /^card\d+$/.test(name));
  const sizes = await Promise.all([
    ...tiles.map((tile) => numberOf(path.join(folder, tile), 'physical_vram_size_bytes')),
    ...cards.map((card) => numberOf(path.join(folder, 'drm', card), 'lmem_total_bytes')),
  ]);
  return sizes.reduce<number>((sum, size) => sum + (size ?? 0), 0);
}

async function driverOf(root: string, folder: string): Promise<string | null> {
  const driver = /^DRIVER=(.+)$/m.exec((await textOf(folder, 'uevent')) ?? '')?.[1];
  if (driver === undefined) return null;
  return `${driver} of Linux ${(await textOf(path.join(root, 'proc/sys/kernel'), 'osrelease')) ?? ''}`.trim();
}

/** From the list that comes with pciutils and many desktops. */
async function productName(root: string, vendor: string, product: string): Promise<string | null> {
  for (const place of ['usr/share/misc', 'usr/share/hwdata']) {
    const list = await textOf(path.join(root, place), 'pci.ids');
    const from = list?.search(new RegExp(`^${vendor} `, 'm')) ?? -1;
    if (list === undefined || from < 0) continue;
    // Products are indented below their vendor.
    const [products = ''] = list.slice(list.indexOf('\n', from) + 1).split(/^[^\t#]/m, 1);
    const name = new RegExp(`^\\t${product}  (.+)$`, 'm').exec(products)?.[1];
    if (name !== undefined) return name.slice(0, 150);
  }
  return null;
}

async function textOf(folder: string, name: string): Promise<string | undefined> {
  return readFile(path.join(folder, name), 'utf8').then(
    (text) => text.trim(),
    () => undefined,
  );
}

async function numberOf(folder: string, name: string): Promise<number | null> {
  const text = (await textOf(folder, name)) ?? '';
  return /^\d+$/.test(text) ? Number(text) : null;
}
