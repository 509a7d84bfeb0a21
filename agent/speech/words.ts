import { isUtf8 } from 'node:buffer';

import type { PieceSegment } from '#contract/speech/speech-shards.ts';

/** Times are seconds. */
export interface TimedToken {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** In these scripts a token that completes a character ends a word. */
const WITHOUT_SPACES = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]$/u;
const PUNCTUATION_AROUND = /^[\s"“„«¿¡(]+|[\s"”»).,;:!?…。，、！？]+$/gu;

/** The words of a segment without their punctuation, in order and within the segment's time. */
export function wordsOf(tokens: readonly TimedToken[], segment: Pick<PieceSegment, 'start' | 'end'>): PieceSegment['words'] {
  const groups: { bytes: Buffer; start: number; end: number }[] = [];
  for (const { bytes, start, end } of tokens) {
    const last = groups.at(-1);
    const begins = last === undefined || bytes[0] === 0x20 || (isUtf8(last.bytes) && WITHOUT_SPACES.test(last.bytes.toString()));
    if (begins) groups.push({ bytes: Buffer.from(bytes), start, end });
    // The engine gives the pause after a word to its punctuation.
    else
      Object.assign(last, {
        bytes: Buffer.concat([last.bytes, bytes]),
        end: /^[.,;:!?]+$/.test(Buffer.from(bytes).toString()) ? last.end : end,
      });
  }
  let reached = segment.start;
  const advance = (time: number): number => (reached = Math.min(segment.end, Math.max(reached, time)));
  return groups.flatMap(({ bytes, start, end }) => {
    const word = bytes.toString().replaceAll(PUNCTUATION_AROUND, '');
    return word === '' ? [] : { word, start: advance(start), end: advance(end) };
  });
}
