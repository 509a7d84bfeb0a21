import { z } from 'zod';

import type { Tier } from '#gateway/inference/tier.ts';

/** OpenAI's `service_tier` field. */
export const ServiceTier = z.enum(['auto', 'default', 'flex', 'priority']).nullish();

export function tierOf(asked: z.infer<typeof ServiceTier>): Tier {
  return asked === 'flex' || asked === 'priority' ? asked : 'default';
}
