import { z } from 'zod';

import { Bytes, MAX_SHARDS, Sha256 } from '../primitives.ts';

/** Ports of a running shard that a client reaches through a tunnel (decision 0105). */

const MAX_PORTS = 16;
export const Ports = z
  .array(z.int().min(1).max(65_535))
  .min(1)
  .max(MAX_PORTS, `expected at most ${MAX_PORTS} ports: publish the others with another \`corpgrid exec JOB --publish PORT\``);

/** The default `shard` is the first one that is running. */
export const PublishRequest = z.strictObject({ ports: Ports, shard: z.int().min(0).max(MAX_SHARDS).optional() });
export type PublishRequest = z.infer<typeof PublishRequest>;

/** One frame of runtime/tunnel, in either direction of the agent link. */
export const TunnelMessage = z.strictObject({ type: z.literal('tunnel'), session: Sha256, frame: Bytes });
