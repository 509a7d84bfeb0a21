import { z } from 'zod';

import { storableText } from '#store/rules/storable-text.ts';
import type { BatchRow } from '#store/rows.ts';

/** The completion window of a batch. */
export const WINDOW_SECONDS = 86_400;

/** The total usage of a batch, with the field names of the Responses API. */
const BatchUsage = z.object({
  input_tokens: z.number(),
  input_tokens_details: z.object({ cached_tokens: z.number() }),
  output_tokens: z.number(),
  output_tokens_details: z.object({ reasoning_tokens: z.number() }),
  total_tokens: z.number(),
});
export type BatchUsage = z.infer<typeof BatchUsage>;

/** A batch, as OpenAI's API shows it. Times are seconds since 1970. */
const Time = z.number().int().nullable();
export const BatchObject = z.object({
  id: z.string(),
  object: z.literal('batch'),
  endpoint: z.string(),
  model: z.string().nullable(),
  errors: z
    .object({
      object: z.literal('list'),
      data: z.array(z.object({ code: z.string(), message: z.string(), param: z.string().nullable(), line: z.number().nullable() })),
    })
    .nullable(),
  input_file_id: z.string(),
  completion_window: z.string(),
  status: z.enum(['validating', 'failed', 'in_progress', 'finalizing', 'completed', 'expired', 'cancelling', 'cancelled']),
  output_file_id: z.string().nullable(),
  error_file_id: z.string().nullable(),
  created_at: z.number(),
  in_progress_at: Time,
  expires_at: Time,
  finalizing_at: Time,
  completed_at: Time,
  failed_at: Time,
  expired_at: Time,
  cancelling_at: Time,
  cancelled_at: Time,
  request_counts: z.object({ total: z.number(), completed: z.number(), failed: z.number() }),
  metadata: z.record(z.string(), z.string()).nullable(),
  /** The refusal of a request that the running batch still tries again. */
  retry_reason: z.string().optional(),
  /** With `one_server` in the metadata: the origin of the newest answer, and the number of servers that have another. */
  server: z.object({ origin: z.string(), unused: z.number() }).optional(),
  /** The usage of the responses in the output file. */
  usage: BatchUsage.optional(),
});
export type BatchObject = z.infer<typeof BatchObject>;
export type BatchError = NonNullable<BatchObject['errors']>['data'][number];

/** Serializes a batch for the store. It contains user text, so characters that the database cannot read are replaced. */
export function batchText(batch: BatchObject): string {
  return JSON.stringify(batch, (_key, value: unknown) => (typeof value === 'string' ? storableText(value) : value));
}

/** The stored state; a cancel request may not have reached the batch's coordinator yet. */
export function parseBatch({ body, open, cancelAt }: BatchRow): BatchObject {
  const batch = BatchObject.parse(JSON.parse(body));
  return open && cancelAt !== null ? { ...batch, status: 'cancelling', cancelling_at: Math.floor(cancelAt / 1_000) } : batch;
}
