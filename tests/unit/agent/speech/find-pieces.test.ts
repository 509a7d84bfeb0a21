import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { findPieces, levelsOf } from '#agent/speech/find-pieces.ts';
import { hasPitch } from '#agent/speech/voice.ts';
import { wordsOf } from '#agent/speech/words.ts';
import { SAMPLE_RATE } from '#contract/speech/speech-shards.ts';

/** Syllables of a tone for each [start, end] in seconds, over steady noise. */
function recording(seconds: number, sentences: readonly (readonly [number, number])[], noise = 0, volume = 5_000): Int16Array {
  let state = 1;
  const samples = new Int16Array(seconds * SAMPLE_RATE).map(() => ((state = (state * 48_271) % 2_147_483_647) / 2 ** 30 - 1) * noise);
  for (const [start, end] of sentences)
    for (let n = Math.round(start * SAMPLE_RATE); n < end * SAMPLE_RATE; n++)
      samples[n] += volume * Math.sin(n / 5) * (1.2 + Math.sin(n / 600));
  return samples;
}

const piecesOf = (audio: Int16Array): number[][] =>
  findPieces(levelsOf([audio], audio.length), audio.length).map((span) => span.map((sample) => sample / SAMPLE_RATE));

describe('the pieces of a recording', () => {
  it('have every sentence whole and once, and at most 30 s', async () => {
    const sentence = fc.tuple(fc.constantFrom(0.3, 0.6, 2, 7), fc.integer({ min: 1, max: 9 }));
    const property = fc.property(fc.array(sentence, { minLength: 8, maxLength: 14 }), fc.constantFrom(0, 500), (timing, noise) => {
      let time = 0;
      const sentences = timing.map(([pause, length]) => [(time += pause), (time += length)] as const);
      const pieces = piecesOf(recording(Math.ceil(time), sentences, noise));
      for (const [start, end] of sentences) expect(pieces.filter(([from, to]) => from <= start && end <= to + 1e-9)).toHaveLength(1);
      expect(pieces.filter(([from, to], n) => to - from > 30.001 || from < (pieces[n - 1]?.[1] ?? 0))).toEqual([]);
    });
    await fc.assert(property, { numRuns: 6 });
  });

  it('lose nothing of speech without a pause', () => {
    const pieces = piecesOf(recording(70, [[0, 70]]));
    expect(pieces.flat()).toEqual([0, pieces[1][0], pieces[0][1], pieces[2][0], pieces[1][1], 70]);
  });

  it('leave out long silences and clicks, but not a quiet voice', () => {
    expect(piecesOf(recording(40, [[10, 10.01], [30, 32]], 0, 40))).toEqual([[expect.closeTo(29.5, 0), expect.closeTo(32.5, 0)]]); // prettier-ignore
  });

  it('are none for silence and steady noise, and cover only the start of a noise', () => {
    expect([piecesOf(recording(10, [])), piecesOf(recording(10, [], 3_000))]).toEqual([[], []]);
    const pieces = piecesOf(recording(30, [], 3_000).fill(0, 0, 10.3 * SAMPLE_RATE));
    expect(pieces).toEqual([[expect.closeTo(9.8, 0), expect.closeTo(11.5, 0)]]);
  });

  it('do not depend on the size of the chunks', () => {
    const audio = recording(3, [[1, 2]], 100);
    expect(levelsOf([audio.subarray(0, 777), audio.subarray(777)], audio.length)).toEqual(levelsOf([audio], audio.length));
  });
});

it('a short vowel has a pitch, also over noise, and silence and noise have none', () => {
  const all = [recording(1, [[0.48, 0.58]], 300), recording(1, []), recording(1, [], 3_000)];
  expect(all.map(hasPitch)).toEqual([true, false, false]);
});

describe('the words of a segment', () => {
  const timed = (...tokens: (string | Buffer)[]) => tokens.map((token, n) => ({ bytes: Buffer.from(token), start: n, end: n + 1 }));

  it('have no punctuation, and stay within the segment', () => {
    expect(wordsOf(timed(' It', "'s", ' ', 'late', ',', ' Tom', '.'), { start: 0.5, end: 5.5 })).toEqual([
      { word: "It's", start: 0.5, end: 2 },
      { word: 'late', start: 2, end: 4 },
      { word: 'Tom', start: 5, end: 5.5 },
    ]);
  });

  it('are whole characters in a script without spaces', () => {
    const bytes = Buffer.from('好');
    const words = wordsOf(timed('你', bytes.subarray(0, 2), bytes.subarray(2), '。'), { start: 0, end: 9 });
    expect(words.map(({ word }) => word)).toEqual(['你', '好']);
  });
});
