import { SAMPLE_RATE } from '#contract/speech/speech-shards.ts';

/** Tells a voice from noise: a vowel repeats with its pitch, and noise does not repeat. */

const WINDOW_SAMPLES = 0.04 * SAMPLE_RATE;
/** The periods of pitches from 400 down to 60 Hz, in samples. */
const MIN_PERIOD = SAMPLE_RATE / 400;
const MAX_PERIOD = Math.round(SAMPLE_RATE / 60);
/** Noise reaches about 0.2, and a short vowel 0.4. */
const MIN_CORRELATION = 0.3;
/** This many consecutive windows must have a pitch, because a single one at the edge of a noise may correlate by chance. */
const MIN_VOICED_WINDOWS = 2;

/** Whether at least a syllable of the audio has a pitch. A whisper has none, and music has one. */
export function hasPitch(audio: Int16Array): boolean {
  // Without this emphasis of high frequencies, a rumble would correlate with itself.
  const signal = Float32Array.from(audio, (sample, n) => sample - 0.95 * (audio[n - 1] ?? sample));
  let voiced = 0;
  for (let at = 0; at + WINDOW_SAMPLES + MAX_PERIOD <= signal.length && voiced < MIN_VOICED_WINDOWS; at += WINDOW_SAMPLES)
    voiced = isPeriodic(signal, at) ? voiced + 1 : 0;
  return voiced === MIN_VOICED_WINDOWS;
}

function isPeriodic(signal: Float32Array, at: number): boolean {
  const product = (a: number, b: number): number => {
    let sum = 0;
    for (let n = 0; n < WINDOW_SAMPLES; n++) sum += (signal[a + n] ?? 0) * (signal[b + n] ?? 0);
    return sum;
  };
  const energy = product(at, at);
  if (energy === 0) return false;
  for (let later = at + MIN_PERIOD; later <= at + MAX_PERIOD; later++)
    if (product(at, later) > MIN_CORRELATION * Math.sqrt(energy * product(later, later))) return true;
  return false;
}
