/** A GPU of this machine, whether or not an engine can use it. */
export interface FoundGpu {
  readonly name: string;
  /** The API through which programs use it. */
  readonly backend: 'cuda' | 'vulkan' | 'metal';
  /** Its dedicated memory; 0 if it uses main memory. */
  readonly memoryBytes: number;
  /** Whether it is part of a processor, with little or no dedicated memory. */
  readonly integrated: boolean;
  readonly driver: string | null;
  readonly uuid: string | null;
  /** Such as `0000:01:00.0`; null if the system does not report it. */
  readonly pci: string | null;
}

/** The changing values of a GPU. Null means unknown. */
export interface GpuReading {
  /** By all programs together. */
  readonly usedBytes: number | null;
  readonly celsius: number | null;
}

export const UNREAD: GpuReading = { usedBytes: null, celsius: null };

export const MIB = 1024 ** 2;
