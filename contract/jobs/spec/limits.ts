import { z } from 'zod';

import { MIB, OBJECT_LIMIT } from '../../primitives.ts';
import { CheckpointSignal } from '../process-fields.ts';

export const Limits = z.strictObject({
  /** The linear memory of a module, or the memory of all processes of a program. */
  memoryMiB: z.number().int().min(1).max(1_048_576).default(256),
  /** Wall time of one attempt. An attempt that exceeds it fails. */
  timeoutSeconds: z
    .number()
    .int()
    .min(1)
    .max(14 * 86_400)
    .default(300),
  outputMiB: z
    .number()
    .int()
    .min(1)
    .max(OBJECT_LIMIT / MIB)
    .default(64),
  /** Processes and threads of a program together. */
  processes: z.number().int().min(1).max(32_768).optional(),
  /** The total size that a program may write to its working directory and /tmp. */
  scratchMiB: z.number().int().min(1).max(16_777_216).optional(),
});
export type Limits = z.infer<typeof Limits>;

/** The backoff before a failed shard is retried. It doubles with each failure, up to the maximum. */
export const Retry = z.strictObject({
  pauseSeconds: z.number().min(0).max(3_600).default(1),
  maxPauseSeconds: z.number().min(0).max(86_400).default(300),
});
export type Retry = z.infer<typeof Retry>;

/** How often the state of a shard is saved, so that a lost attempt need not start again. `signal` asks a program to write its state. */
export const CheckpointRule = z.strictObject({
  everySeconds: z.number().min(1).max(86_400).default(30),
  signal: CheckpointSignal.optional(),
});
export type CheckpointRule = z.infer<typeof CheckpointRule>;

/** The largest checkpoint that the coordinator accepts from a job with these limits. */
export function maxCheckpointBytes({ memoryMiB, outputMiB }: Pick<Limits, 'memoryMiB' | 'outputMiB'>): number {
  return (2 * memoryMiB + outputMiB + 1) * MIB;
}

/** Longest time to a deadline: two weeks. */
const MAX_DEADLINE_SECONDS = 14 * 86_400;
export const DeadlineSeconds = z.number().int().min(1).max(MAX_DEADLINE_SECONDS);
