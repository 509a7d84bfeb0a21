import { z } from 'zod';

import { PersonName, TenantName } from './tenant-policy.ts';

/** Shorter text occurs in logs by chance, so it could not be masked. */
export const MIN_SECRET_BYTES = 4;
export const MAX_SECRET_BYTES = 16 * 1024;

const bytesOf = (text: string): number => new TextEncoder().encode(text).length;

/** The validation errors never quote the value. */
export const SecretValue = z
  .string()
  .refine(
    (value) => bytesOf(value) >= MIN_SECRET_BYTES,
    `expected at least ${MIN_SECRET_BYTES} bytes: a shorter value cannot be masked in logs`,
  )
  .refine((value) => bytesOf(value) <= MAX_SECRET_BYTES, `expected at most ${MAX_SECRET_BYTES} bytes`)
  .refine((value) => !/[\0\p{Surrogate}]/u.test(value), 'expected text without NUL: encode binary data in base64');

/** The body of `PUT /api/secrets/NAME`. Another tenant's name needs an admin key. */
export const SecretChange = z.strictObject({
  value: SecretValue,
  tenant: TenantName.optional(),
  owner: PersonName.optional().describe('for admins: the person whose secret it is; default: the caller'),
  shared: z.boolean().optional().describe('whether the jobs of colleagues may use it; default: as before, and for a new secret false'),
  create: z.boolean().optional().describe('refuse a name that is in use'),
});
export type SecretChange = z.infer<typeof SecretChange>;

/** No route returns a secret's value. */
export const SecretSummary = z.strictObject({
  tenant: z.string(),
  name: z.string(),
  /** The person who may replace and delete it, and whose jobs get it. */
  owner: z.string(),
  /** The jobs of colleagues who have no secret of this name get it too. */
  shared: z.boolean(),
  updatedAt: z.number(),
  /** The name of the API key that set it. */
  updatedBy: z.string(),
  /** False if it was encrypted with a key that this coordinator does not have. */
  readable: z.boolean(),
});
export type SecretSummary = z.infer<typeof SecretSummary>;
