import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';

/** Matches the GPUs that the system lists with those that Vulkan lists. They have no identifier in common. */

export interface VulkanDevice {
  readonly name: string;
  /** The value of GGML_VK_VISIBLE_DEVICES that selects the device. */
  readonly index: string;
  /** Undefined: the engine does not report it. */
  readonly memoryBytes?: number | undefined;
  readonly integrated?: boolean | undefined;
  readonly failure?: string | undefined;
}

const VENDORS = [/nvidia|geforce|quadro/i, /\bamd\b|radeon/i, /intel/i];
const vendorOf = ({ name }: { readonly name: string }): number => VENDORS.findIndex((vendor) => vendor.test(name));
const plain = (name: string): string => name.toLowerCase().replaceAll(/\((?:r|tm)\)|[^a-z\d]/g, '');

/** The device of each GPU, or undefined where that would be a guess. */
export function matchVulkanDevices(found: readonly FoundGpu[], devices: readonly VulkanDevice[]): (VulkanDevice | undefined)[] {
  const matches = new Map<FoundGpu, VulkanDevice>();
  const byAddress = found.toSorted((a, b) => (a.pci ?? '').localeCompare(b.pci ?? ''));
  const freeGpus = (): FoundGpu[] => byAddress.filter((gpu) => !matches.has(gpu));
  const freeDevices = (): VulkanDevice[] => devices.filter((device) => ![...matches.values()].includes(device));

  // On Windows, and for NVIDIA, both lists have the driver's names. Vulkan's loader sorts equal cards by PCI address.
  for (const name of new Set(devices.map((device) => plain(device.name)))) {
    const gpus = freeGpus().filter((gpu) => plain(gpu.name) === name);
    const named = devices.filter((device) => plain(device.name) === name);
    // The registry of Windows also lists removed cards, which have no address. Any of the equal entries will do.
    if (gpus.length === named.length || gpus.every(({ pci }) => pci === null)) zip(gpus, named, matches);
  }
  for (const vendor of VENDORS.keys()) {
    const isOfVendor = (each: { readonly name: string }): boolean => vendorOf(each) === vendor;
    matchByOrder(freeGpus().filter(isOfVendor), freeDevices().filter(isOfVendor), matches);
  }
  // No device has a known vendor, for example with a software driver that the operator has selected.
  if (devices.every((device) => vendorOf(device) < 0)) matchByOrder(freeGpus(), freeDevices(), matches);
  return found.map((gpu) => matches.get(gpu));
}

function zip(gpus: readonly FoundGpu[], devices: readonly VulkanDevice[], matches: Map<FoundGpu, VulkanDevice>): void {
  for (const [n, gpu] of gpus.entries()) if (devices[n] !== undefined) matches.set(gpu, devices[n]);
}

/** On Linux, Vulkan's loader lists cards before integrated GPUs, and each kind by PCI address. */
function matchByOrder(all: readonly FoundGpu[], devices: readonly VulkanDevice[], matches: Map<FoundGpu, VulkanDevice>): void {
  const gpus = all.length === devices.length ? all : all.filter((gpu) => !gpu.integrated);
  if (gpus.length !== devices.length || (gpus.length > 1 && gpus.some(({ pci }) => pci === null))) return;
  const cards = devices.filter(({ integrated }) => integrated !== true);
  // The memory that an APU reserves is unlike that of any card.
  const distance = ({ integrated, memoryBytes, isSizeUnknown }: FoundGpu): number => {
    if (integrated) return Number.MAX_SAFE_INTEGER;
    return isSizeUnknown === true ? 0 : Math.min(...cards.map((card) => Math.abs((card.memoryBytes ?? 0) - memoryBytes)));
  };
  const integrated = gpus.toSorted((a, b) => distance(a) - distance(b)).slice(cards.length);
  const isLast = (gpu: FoundGpu): number => Number(gpu.integrated || integrated.includes(gpu));
  const ordered = [...cards, ...devices.filter((device) => !cards.includes(device))];
  zip(
    gpus.toSorted((a, b) => isLast(a) - isLast(b)),
    ordered,
    matches,
  );
}
