import { either } from './gbnf.ts';
import { type Range, complement } from './pattern.ts';

/** JSON's `\u` escapes. A surrogate pair is one character, and a lone surrogate is not allowed. */

const HEX = '[0-9a-fA-F]';
const PAIR = String.raw`[dD] [89abAB] ${HEX}{2} "\\u" [dD] [c-fC-F] ${HEX}{2}`;
const SURROGATES: Range = [0xd800, 0xdfff];
const ASTRAL: Range = [0x1_0000, 0x10_ffff];

export const ANY_ESCAPE = escapeOf(complement([])) ?? '';

/**
 * The grammar of the escape of one of these characters, after its backslash. It allows surrogate pairs only if the ranges include every
 * character above U+FFFF.
 */
export function escapeOf(ranges: readonly Range[]): string | undefined {
  const basic = complement([...complement(ranges), SURROGATES, ASTRAL]);
  const hasPairs = ranges.some(([from, to]) => from <= ASTRAL[0] && to >= ASTRAL[1]);
  const alternatives = [...(basic.length > 0 ? [hexDigits(basic, 0, 4)] : []), ...(hasPairs ? [PAIR] : [])];
  return alternatives.length === 0 ? undefined : `"u" ${either(alternatives)}`;
}

/** The last `count` digits of the codes in the block that begins at `start`. */
function hexDigits(ranges: readonly Range[], start: number, count: number): string {
  const size = 16 ** (count - 1);
  const alternatives: string[] = [];
  let whole = '';
  for (let digit = 0; digit < 16; digit++) {
    const first = start + digit * size;
    const spellings = digit < 10 ? String(digit) : digit.toString(16) + digit.toString(16).toUpperCase();
    const within = ranges.filter(([from, to]) => from < first + size && to >= first);
    if (within.some(([from, to]) => from <= first && to >= first + size - 1)) whole += spellings;
    else if (within.length > 0) alternatives.push(`[${spellings}] ${hexDigits(within, first, count - 1)}`);
  }
  if (whole !== '') alternatives.push(count === 1 ? `[${whole}]` : `[${whole}] ${HEX}{${count - 1}}`);
  return either(alternatives);
}

/** JSON in ASCII, as Python writes it. */
export function withEscapes(json: string): string {
  return json.replaceAll(/[\u0080-\uFFFF]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
