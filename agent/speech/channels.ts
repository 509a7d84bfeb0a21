import { FRAMES_PER_SECOND, levelsOf, soundOf } from './find-pieces.ts';

/** Decides how the two channels of a section of a recording become the mono audio that Whisper reads. */

/** The weights of the left and the right channel. */
export type Mix = readonly [left: number, right: number];

/** Channels whose samples correlate this much have the same sound, perhaps in opposite phases. */
const MIN_SAMPLE_CORRELATION = 0.5;
/** Two microphones in a room hear the same syllables at different times and levels, so their levels change together. */
const MIN_LEVEL_CORRELATION = 0.35;
const CHANGE_FRAMES = 5;
/** Speakers who overlap for less are read together, which keeps the order of their utterances. */
const MIN_OVERLAP_FRAMES = FRAMES_PER_SECOND;

/** NaN if one of the channels is silent. */
function correlation(one: Int16Array, other: Int16Array): number {
  let both = 0;
  let first = 0;
  let second = 0;
  for (let n = 0; n < one.length; n++) {
    const a = one[n] ?? 0;
    const b = other[n] ?? 0;
    both += a * b;
    first += a * a;
    second += b * b;
  }
  return both / Math.sqrt(first * second);
}

/** One mix, or each channel alone if different speakers talk on them at once. */
export function mixesOf(left: Int16Array, right: Int16Array): Mix[] {
  const alike = correlation(left, right);
  if (Number.isNaN(alike)) return [[1, 1]];
  if (Math.abs(alike) >= MIN_SAMPLE_CORRELATION) return [[0.5, Math.sign(alike) * 0.5]];
  const ofLeft = levelsOf([left], left.length);
  const ofRight = levelsOf([right], right.length);
  const changesOf = (levels: Uint8Array) => Int16Array.from(levels, (level, n) => level - (levels[n - CHANGE_FRAMES] ?? level));
  const heard = soundOf(ofRight);
  const overlap = soundOf(ofLeft).reduce((sum, sound, n) => sum + sound * (heard[n] ?? 0), 0);
  const areSeparate = overlap >= MIN_OVERLAP_FRAMES && correlation(changesOf(ofLeft), changesOf(ofRight)) < MIN_LEVEL_CORRELATION;
  return areSeparate
    ? [
        [1, 0],
        [0, 1],
      ]
    : [[0.5, 0.5]];
}

export function mixed([left, right]: readonly Int16Array[], [ofLeft, ofRight]: Mix): Int16Array {
  return (left ?? new Int16Array()).map((sample, n) => ofLeft * sample + ofRight * (right?.[n] ?? 0));
}
