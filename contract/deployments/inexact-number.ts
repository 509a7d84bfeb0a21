import { ExactNumber } from '../json-value.ts';

export const INEXACT_NUMBER = { path: 'payload', fix: 'send it as text, or as a bigint with the SDK' };

/** Why an entity would not get a number of this payload as it was written, such as a 64-bit id. `parseExactJson` has read the payload. */
export function inexactNumberIn(payload: unknown): string | undefined {
  if (typeof payload === 'number' || payload instanceof ExactNumber) {
    const text = String(payload);
    if (!Number.isFinite(Number(text))) return 'a number is too large for a double';
    const isRounded = payload instanceof ExactNumber && /^-?\d+$/.test(text) && BigInt(text) !== BigInt(Number(text));
    return isRounded ? `the integer ${text} would be rounded` : undefined;
  }
  if (typeof payload !== 'object' || payload === null) return undefined;
  return Object.values(payload).reduce<string | undefined>((found, part) => found ?? inexactNumberIn(part), undefined);
}
