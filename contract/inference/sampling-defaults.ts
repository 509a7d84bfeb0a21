import { z } from 'zod';

/** Values for the sampling fields that a request leaves out. */
export const SamplingDefaults = z.strictObject({
  temperature: z.number().min(0).max(2).optional(),
  topP: z.number().gt(0).max(1).optional(),
  topK: z.number().int().min(0).max(1_000_000).optional(),
  minP: z.number().min(0).max(1).optional(),
  frequencyPenalty: z.number().min(-2).max(2).optional(),
  presencePenalty: z.number().min(-2).max(2).optional(),
  repetitionPenalty: z.number().min(0.01).max(100).optional(),
});
export type SamplingDefaults = z.infer<typeof SamplingDefaults>;
