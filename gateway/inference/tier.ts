import type { GenerationArgs } from '#actors/generation/generation-args.ts';

/**
 * The priority class of a request.
 *
 * - `flex` yields to all other requests, on the agents too, and waits for a replica for up to an hour.
 * - `priority` goes before the other requests of its key. It does not go before those of other keys: it costs nothing, so every client would use it.
 */
export type Tier = 'default' | 'flex' | 'priority';

const PRIORITIES: Readonly<Record<Tier, number>> = { flex: -1, default: 0, priority: 1 };
const FLEX_WAITS_MS = 3_600_000;

/** A line of a batch is served as `flex`, whatever it asks for. */
export function tierFor({ isOfBatch = false }: { readonly isOfBatch?: boolean }, asked: Tier): Tier {
  return isOfBatch ? 'flex' : asked;
}

/** How a generation of this tier waits for a replica. */
export function waitingAs(tier: Tier): Pick<GenerationArgs, 'priority' | 'limits'> {
  return { priority: PRIORITIES[tier], ...(tier === 'flex' ? { limits: { loadMs: FLEX_WAITS_MS } } : {}) };
}

/** The priority that the agent receives. Only `flex` matters there. */
export function computedAs(tier: Tier): { priority?: number } {
  return tier === 'flex' ? { priority: PRIORITIES.flex } : {};
}
