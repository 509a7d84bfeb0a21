import type { PieceSegment } from '#contract/speech/speech-shards.ts';

/** The model may round the times of a shorter text, such as a second "yes", to the same second. */
const MIN_LETTERS = 12;
/** Each of these characters counts as two letters. */
const SYLLABLE = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}]/gu;

/** When the audio runs out, Whisper may repeat earlier sentences without advancing its time. A speaker's own repetition takes time. */
export function withoutRepetitions<Segment extends Pick<PieceSegment, 'start' | 'end' | 'text'>>(segments: readonly Segment[]): Segment[] {
  let heard = '';
  return segments.filter(({ start, end, text }) => {
    const letters = text.toLowerCase().replaceAll(/[^\p{L}\p{N}]/gu, '');
    const length = letters.length + (letters.match(SYLLABLE)?.length ?? 0);
    if (end <= start && length >= MIN_LETTERS && heard.includes(letters)) return false;
    heard += letters;
    return true;
  });
}
