import { parseExactJson } from '../inference/exact-json.ts';
import { ExactNumber } from '../json-value.ts';

export const INEXACT_NUMBER = { path: 'payload', fix: 'send it as text, or as a bigint with the SDK' };

/** As `inexactNumberIn`, for the text of a payload. */
export const inexactNumberInText = (text: string): string | undefined => inexactNumberIn(parseExactJson(text));

/** Why an entity would not get a number of this payload as it was written, such as a 64-bit id. `parseExactJson` has read the payload. */
export function inexactNumberIn(payload: unknown): string | undefined {
  if (typeof payload === 'number' || payload instanceof ExactNumber) {
    const text = String(payload);
    if (!Number.isFinite(Number(text))) return 'a number is too large for a double';
    const [, digits = '', fraction = '', exponent = '0'] = /^(-?\d+)(?:\.(\d+))?(?:e([+-]?\d+))?$/i.exec(text) ?? [];
    if (Number(text) === 0 && /[1-9]/.test(digits + fraction)) return 'a number is too small for a double';
    // An exponent that leaves out digits, as in 6.02e23, claims no more precision than a double has.
    const isInteger = Number(exponent) >= 0 && Number(exponent) <= fraction.length && !/[1-9]/.test(fraction.slice(Number(exponent)));
    const isRounded =
      payload instanceof ExactNumber && isInteger && BigInt(digits + fraction.slice(0, Number(exponent))) !== BigInt(Number(text));
    return isRounded ? `the integer ${text} would be rounded` : undefined;
  }
  if (typeof payload !== 'object' || payload === null) return undefined;
  return Object.values(payload).reduce<string | undefined>((found, part) => found ?? inexactNumberIn(part), undefined);
}
