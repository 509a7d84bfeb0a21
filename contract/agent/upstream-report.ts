import { z } from 'zod';

import { JobId, Label, Sha256 } from '../primitives.ts';

export const MAX_OFFERED_MODELS = 256;

/** A model that an agent reaches over HTTP. Such models come and go while the agent runs, so its vitals list them. */
export const UpstreamReport = z.object({
  name: Label,
  sha256: Sha256,
  contextSize: z.int().positive(),
  sequences: z.int().min(1).max(4096),
  images: z.boolean(),
  /** For a server that the grid has started: its job, and how long its command took until it answered. */
  replica: z.object({ job: JobId, startMs: z.number().nonnegative() }).optional(),
});
export type UpstreamReport = z.infer<typeof UpstreamReport>;
