/** The reason of a failed kernel attempt starts with one of these codes. docs/reference/job-spec.md describes them. */
export type KernelErrorCode =
  | 'KERNEL_SOURCE'
  | 'KERNEL_LAUNCH'
  | 'KERNEL_MEMORY'
  | 'KERNEL_FAULT'
  | 'KERNEL_TIMEOUT'
  | 'KERNEL_CRASH'
  | 'KERNEL_CHECKPOINT'
  | 'KERNEL_UNAVAILABLE';

export class KernelError extends Error {
  readonly code: KernelErrorCode;

  constructor(code: KernelErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** A library is absent, which is normal on most machines. */
export class NotInstalled extends KernelError {}

export const SPLIT_INTO_STEPS = 'GPU drivers abort a launch that takes several seconds: split long work into steps (kernel.steps)';

export function outOfGpuMemory(detail: string): KernelError {
  return new KernelError('KERNEL_MEMORY', `the GPU has no memory left for the kernel's buffers: ${detail}`);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
