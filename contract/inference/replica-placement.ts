import { z } from 'zod';

import { ModelEngine } from '../jobs/requirements.ts';

export const MAX_NOTE_LENGTH = 1_000;
const Count = z.number().int().nonnegative();

/** Where a replica's layers are, as its agent reports it. */
export const ReplicaPlacement = z.object({
  engine: ModelEngine.nullable(),
  /** The output counts as a layer. Absent until the replica is ready. */
  layers: z.object({ total: Count, onGpus: Count, withCpuExperts: Count }).optional(),
  /** What its load waits for, or why it does not run in the fastest way. */
  note: z.string().max(MAX_NOTE_LENGTH).optional(),
});
export type ReplicaPlacement = z.infer<typeof ReplicaPlacement>;

/** Empty for a replica on the CPU with nothing to explain. */
export function placementText({ engine, layers, note }: ReplicaPlacement = { engine: null }): string {
  const onGpus = engine && layers && `${layers.onGpus} of ${layers.total} layers on the GPU`;
  const experts = layers?.withCpuExperts && `the experts of ${layers.withCpuExperts} in main memory`;
  return [onGpus, experts, note].filter(Boolean).join('; ');
}
