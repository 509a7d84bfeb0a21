import { z } from 'zod';

import { SERVER_KINDS } from '../inference/model-kind.ts';
import { abilitiesFrom } from '../inference/server-abilities.ts';
import { JobId, Label, Sha256 } from '../primitives.ts';

export const MAX_OFFERED_MODELS = 256;

/** The origin of all servers whose weights the grid compares by a hash. */
export const HASHED_ORIGIN = 'hashed';

/** A model that an agent reaches over HTTP. Such models come and go while the agent runs, so its vitals list them. */
export const UpstreamReport = z.object({
  name: Label,
  sha256: Sha256,
  contextSize: z.int().positive(),
  /** The server reports no context, so `contextSize` is a default. */
  isContextAssumed: z.literal(true).optional(),
  kind: z.enum(SERVER_KINDS).optional().catch(undefined),
  ...abilitiesFrom(() => z.literal(true).optional()),
  /** Tells different files apart that servers offer under one id. */
  weights: z.string().max(100).optional(),
  /** Equal for servers that may share a table: `HASHED_ORIGIN`, or a hash of a remote API's address. Default: the device. */
  origin: z.string().max(100).optional(),
  /** The context of a chat, if `contextSize` is the lower limit of the server's embeddings. */
  chatContextSize: z.int().positive().optional(),
  sequences: z.int().min(1).max(4096),
  images: z.boolean(),
  /** For a server that the grid has started: its job, and how long its command took until it answered. */
  replica: z.object({ job: JobId, startMs: z.number().nonnegative() }).optional(),
});
export type UpstreamReport = z.infer<typeof UpstreamReport>;
