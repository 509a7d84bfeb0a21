import { z } from 'zod';

/** The draft tokens that one device verified for a completion, and how many of them became tokens of the completion. */
export const DraftCounts = z.strictObject({ proposed: z.number().int().nonnegative(), accepted: z.number().int().nonnegative() });
export type DraftCounts = z.infer<typeof DraftCounts>;
