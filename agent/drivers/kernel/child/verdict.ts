import type { Verdict } from '#agent/drivers/child-verdict.ts';
import { oneLine } from '#agent/drivers/one-line.ts';

import { KernelError, type KernelErrorCode, messageOf, NotInstalled } from './kernel-error.ts';

export type FailedVerdict = Extract<Verdict, { ok: false }>;

export function failure(code: KernelErrorCode, message: string): FailedVerdict {
  return {
    ok: false,
    // Shortened, because a compiler may quote most of the source.
    reason: oneLine(`${code}: ${message}`),
    ...(code === 'KERNEL_CHECKPOINT' && { checkpointRefused: true }),
    ...(code === 'KERNEL_UNAVAILABLE' && { machineFailed: true }),
  };
}

/** A failed system call, such as a write to a full disk, is a fault of the machine. */
export function failureOf(error: unknown): FailedVerdict {
  if (error instanceof NotInstalled) return { ...failure(error.code, error.message), notInstalled: true };
  if (error instanceof KernelError) return failure(error.code, error.message);
  return failure(error instanceof Error && 'syscall' in error ? 'KERNEL_UNAVAILABLE' : 'KERNEL_FAULT', messageOf(error));
}
