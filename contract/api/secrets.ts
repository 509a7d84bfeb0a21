import { z } from 'zod';

/** Shorter text occurs in logs by chance, so it could not be masked. */
export const MIN_SECRET_BYTES = 4;
const MAX_SECRET_BYTES = 16 * 1024;

const bytesOf = (text: string): number => new TextEncoder().encode(text).length;

/** No message quotes the value. */
export const SecretValue = z
  .string()
  .refine(
    (value) => bytesOf(value) >= MIN_SECRET_BYTES,
    `expected at least ${MIN_SECRET_BYTES} bytes: a shorter value cannot be masked in logs`,
  )
  .refine((value) => bytesOf(value) <= MAX_SECRET_BYTES, `expected at most ${MAX_SECRET_BYTES} bytes`)
  .refine((value) => !/[\0\p{Surrogate}]/u.test(value), 'expected text without NUL: encode binary data in base64');
