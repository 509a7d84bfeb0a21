import { MAX_PIECE_SECONDS, SAMPLE_RATE, type Span } from '#contract/speech/speech-shards.ts';

/** Finds the speech in a recording by its loudness, and cuts it at pauses. Everything here counts frames of 20 ms. */

export const FRAMES_PER_SECOND = 50;
const FRAME_SAMPLES = SAMPLE_RATE / FRAMES_PER_SECOND;
/** A level is the mean of 100 ms, which keeps the level of steady noise steady. */
const SMOOTHED_FRAMES = 5;
/** One-pole filters that pass about 200 to 3,000 Hz, where speech has its energy and hum and hiss have little. */
const HIGH_PASS = 0.925;
const LOW_PASS = 0.69;
/** Levels are in dB above one step of a sample, so full scale is 90. */
const MIN_SOUND_LEVEL = 12;
const MIN_DB_ABOVE_NOISE = 5;
const NOISE_SECONDS = 5;
/** A longer silence is left out. */
const MAX_PAUSE_FRAMES = 5 * FRAMES_PER_SECOND;
/** Kept around speech, for its soft beginnings and ends. */
const MARGIN_FRAMES = 25;
/** Less sound than this between two silences is a click. */
const MIN_SOUND_FRAMES = 8;
/** The end of a piece is chosen among its last frames, by the mean level of the 400 ms around each. */
const CUT_RANGE_FRAMES = 12 * FRAMES_PER_SECOND;
const CUT_RADIUS_FRAMES = 10;
/** Below the loudest frame by this much, all pauses are equally good. */
const PAUSE_DB = 40;
/** A short piece takes as long as a full one, so an earlier pause must be quieter by this much for each second. */
const DB_PER_EARLIER_SECOND = 1.5;

/** The level of each frame. The result has one byte per frame, whatever the size of the chunks. */
export function levelsOf(chunks: Iterable<Int16Array>, samples: number): Uint8Array {
  const levels = new Uint8Array(Math.ceil(samples / FRAME_SAMPLES));
  const recent = new Float64Array(SMOOTHED_FRAMES);
  let frame = 0;
  let filled = 0;
  let energy = 0;
  let drift = NaN;
  let band = 0;
  for (const chunk of chunks) {
    if (Number.isNaN(drift)) drift = chunk[0] ?? 0;
    for (let i = 0; i < chunk.length; i++) {
      // The offset keeps the filters from reaching denormal numbers in silence, which are slow.
      const high = (chunk[i] ?? 0) + 1e-9 - drift;
      drift += (1 - HIGH_PASS) * high;
      band += LOW_PASS * (high + 1e-9 - band);
      energy += band * band;
      if (++filled < FRAME_SAMPLES) continue;
      recent[frame % SMOOTHED_FRAMES] = energy / FRAME_SAMPLES;
      const mean = recent.reduce((sum, each) => sum + each) / Math.min(++frame, SMOOTHED_FRAMES);
      // The level belongs to the middle of the frames that it covers, and stands in for the last ones of the recording.
      levels.fill(Math.round(10 * Math.log10(1 + mean)), Math.max(0, frame - 1 - (SMOOTHED_FRAMES >> 1)), frame + 1);
      filled = energy = 0;
    }
  }
  return levels;
}

/**
 * 1 for each frame that stands out from the noise, and else 0. The noise is the lowest level of the seconds before the frame, or of those
 * after it if that is higher, so a fan that starts is a sound for at most a second.
 */
export function soundOf(levels: Uint8Array): Uint8Array {
  const seconds = Math.ceil(levels.length / FRAMES_PER_SECOND);
  const lowest = Uint8Array.from({ length: seconds }, (_, s) =>
    Math.min(...levels.subarray(s * FRAMES_PER_SECOND, (s + 1) * FRAMES_PER_SECOND)),
  );
  const thresholds = lowest.map((_, s) => {
    const sides = [lowest.subarray(Math.max(0, s - NOISE_SECONDS), s + 1), lowest.subarray(s, s + NOISE_SECONDS + 1)];
    return Math.max(MIN_SOUND_LEVEL, ...sides.map((side) => Math.min(...side) + MIN_DB_ABOVE_NOISE));
  });
  return levels.map((level, frame) => Number(level >= (thresholds[Math.floor(frame / FRAMES_PER_SECOND)] ?? 0)));
}

export function countSound(sound: Uint8Array, from: number, to?: number): number {
  return sound.subarray(Math.max(0, from), to).reduce((sum, each) => sum + each, 0);
}

/** The pieces in order. Each has sound, and none is longer than Whisper's window. Only long silences lie between them. */
export function findPieces(levels: Uint8Array, samples: number): Span[] {
  const sound = soundOf(levels);
  const maxFrames = MAX_PIECE_SECONDS * FRAMES_PER_SECOND;
  const pieces: Span[] = [];
  for (let first = sound.indexOf(1); first >= 0;) {
    let last = first;
    let next = first;
    for (; next >= 0 && next - last <= MAX_PAUSE_FRAMES; next = sound.indexOf(1, last + 1)) last = next;
    const end = Math.min(levels.length, last + 1 + MARGIN_FRAMES);
    const isClick = countSound(sound, first, last + 1) < MIN_SOUND_FRAMES;
    for (let start = isClick ? end : Math.max(0, first - MARGIN_FRAMES); start <= last;) {
      const cut = end - start <= maxFrames ? end : bestCut(levels, start + maxFrames);
      pieces.push([start * FRAME_SAMPLES, Math.min(samples, cut * FRAME_SAMPLES)]);
      start = cut;
    }
    first = next;
  }
  return pieces;
}

/** The quietest frame of the best pause up to `limit`. */
function bestCut(levels: Uint8Array, limit: number): number {
  const from = limit - CUT_RANGE_FRAMES;
  const floor = Math.max(...levels.subarray(from, limit)) - PAUSE_DB;
  const around = (frame: number, radius: number): number => {
    const near = levels.subarray(frame - radius, frame + radius + 1);
    return near.reduce((sum, level) => sum + Math.max(level, floor), 0) / near.length;
  };
  let best = { frame: limit, score: Infinity };
  for (let frame = from; frame <= limit; frame++) {
    // The frame's own level counts too, because the middle of two short pauses may be a word.
    const level = 0.75 * around(frame, CUT_RADIUS_FRAMES) + 0.25 * around(frame, 0);
    const score = level + (DB_PER_EARLIER_SECOND * (limit - frame)) / FRAMES_PER_SECOND;
    if (score < best.score) best = { frame, score };
  }
  return best.frame;
}
