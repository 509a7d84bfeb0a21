import { z } from 'zod';

import type { GenerationArgs } from '#actors/generation/generation.actor.ts';

import type { Call } from './endpoint.ts';

/**
 * OpenAI's `service_tier`: who is served first where not all can be.
 *
 * - `flex` can wait: it gives way to everybody else, on the machines too, and waits for its turn for as long as an hour.
 * - `priority` goes before the other requests of its key. Not before those of other keys: it costs nothing, so everybody would ask for it.
 */
export const ServiceTier = z.enum(['auto', 'default', 'flex', 'priority']).nullish();

/** As which a request was served. */
export type Tier = 'default' | 'flex' | 'priority';

const PRIORITIES: Readonly<Record<Tier, number>> = { flex: -1, default: 0, priority: 1 };
const FLEX_WAITS_MS = 3_600_000;

export function tierOf(asked: z.infer<typeof ServiceTier>): Tier {
  return asked === 'flex' || asked === 'priority' ? asked : 'default';
}

/** A line of a batch can wait, whatever it says: its answer tells as what it was served. */
export function tierFor({ isOfBatch = false }: Pick<Call, 'isOfBatch'>, asked: Tier): Tier {
  return isOfBatch ? 'flex' : asked;
}

/** How a generation of that tier waits for a replica. */
export function waitingAs(tier: Tier): Pick<GenerationArgs, 'priority' | 'limits'> {
  return { priority: PRIORITIES[tier], ...(tier === 'flex' ? { limits: { loadMs: FLEX_WAITS_MS } } : {}) };
}

/** What the machine is told that computes it: only that it can wait. */
export function computedAs(tier: Tier): { priority?: number } {
  return tier === 'flex' ? { priority: PRIORITIES.flex } : {};
}
