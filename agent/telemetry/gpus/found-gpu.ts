/** A GPU of this machine, whether or not an engine can use it. */
export interface FoundGpu {
  readonly name: string;
  /** The API through which programs use the GPU. */
  readonly backend: 'cuda' | 'vulkan' | 'metal';
  /** The GPU's dedicated memory; 0 if it uses main memory, or if `isSizeUnknown`. */
  readonly memoryBytes: number;
  /** The GPU has dedicated memory, whose size only an engine can report. */
  readonly isSizeUnknown?: boolean;
  /**
   * Whether the GPU is known to be part of a processor. An APU that reserves much memory passes for a card until an engine has reported it.
   */
  readonly integrated: boolean;
  /** The UUIDs of the instances of an NVIDIA GPU in MIG mode. */
  readonly migInstances?: readonly string[];
  /** What NVIDIA's driver keeps of the memory, and does not report as used. */
  readonly reservedBytes?: number;
  readonly computeCapability?: number;
  /** The agent can open the render node of this AMD or Intel GPU. */
  readonly isAccessible?: boolean;
  readonly driver: string | null;
  readonly uuid: string | null;
  /** The PCI address, such as `0000:01:00.0`; null if the system does not report it. */
  readonly pci: string | null;
}

/** The changing values of a GPU. Null means unknown. */
export interface GpuReading {
  /** By all programs together. */
  readonly usedBytes: number | null;
  readonly celsius: number | null;
  /** The GPU's power draw, in whole watts; absent if unknown. */
  readonly watts?: number;
}

export const UNREAD: GpuReading = { usedBytes: null, celsius: null };

export const MIB = 1024 ** 2;

/**
 * The GPU's name for CUDA_VISIBLE_DEVICES. A process can use one MIG instance: the one that the agent's environment names, or else the
 * first.
 */
export function cudaSelector(
  { uuid, migInstances = [] }: FoundGpu,
  environment: Readonly<Record<string, string | undefined>>,
): string | null {
  return environment['CUDA_VISIBLE_DEVICES']?.split(',').find((name) => migInstances.includes(name)) ?? migInstances[0] ?? uuid;
}
