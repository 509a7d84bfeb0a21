import { type PieceReply, type PieceSegment, type PieceSettings, SAMPLE_RATE } from '#contract/speech/speech-shards.ts';

import { countSound, FRAMES_PER_SECOND, levelsOf, soundOf } from './find-pieces.ts';
import { BEAM_SEARCH, loadModel, logitsOf, NO_MEMORY_STATE_FREED, type Pointer, whisper, withCallbacks } from './libwhisper.ts';
import { withoutRepetitions } from './repetitions.ts';
import { hasPitch } from './voice.ts';
import { openWhisperFile } from './whisper-file.ts';
import { wordsOf } from './words.ts';

/** Whisper invents text for audio without speech, such as "Thank you". These rules keep such audio from it, and drop such text. */

/** A piece is up to 30 s of a recording. If the engine stops early in one, it resumes only if this many frames of sound remain. */
const MIN_REST_FRAMES = 15;
/** A segment is kept only if there is sound within this many seconds of it. */
const TIME_TOLERANCE_SECONDS = 0.5;
/** A window, the audio that the model encodes at once, has no speech if the model says so, and is not sure of its text either. */
const NO_SPEECH = { minProbability: 0.7, maxLogprob: -0.5 };
/** Nor has it speech if the model has this much doubt and the piece has no pitch, however sure the model is of its text. */
const MIN_PROBABILITY_WITHOUT_PITCH = 0.3;

/**
 * The model describes other sounds as subtitles do: `[Music]`, `(applause)`, Russian in capitals, or `>>` for a new speaker.
 * The pattern matches bytes, since a token may be part of a character.
 */
const ANNOTATION = new RegExp(
  Buffer.from(String.raw`\[.*?\]|【.*?】|^ ?(?:\(.*?\)|（.*?）|\*.*?\*|.*МУЗЫКА.*|>>|-(?= ))`).toString('latin1'),
  'gs',
);
/** Matches notes that stand for untranscribed speech, such as `(speaking in foreign language)`. */
const SKIPPED_SPEECH = /speak|language|english|audible|indistinct|crosstalk/i;
/** The model may write only this for a single spoken word. Tones and music get other annotations. */
const BLANK = ' [BLANK_AUDIO]';

const TICKS_PER_SECOND = 100;
const frameAt = (seconds: number): number => Math.round(seconds * FRAMES_PER_SECOND);

/** A loaded Whisper model. It transcribes one piece at a time. */
export class SpeechModel {
  readonly #model: Pointer;
  readonly #tokens: readonly Uint8Array[];
  readonly #threads: number;
  /** The engine's state while a piece is transcribed. */
  #state: Pointer = 0n;
  #hasSkippedSpeech = false;

  constructor(path: string, threads: number) {
    const file = openWhisperFile(path);
    this.#model = loadModel(file);
    this.#tokens = file.tokens;
    this.#threads = threads;
  }

  async transcribe(audio: Int16Array, settings: PieceSettings): Promise<PieceReply> {
    this.#hasSkippedSpeech = false;
    // Beam search draws from a generator that only a new state seeds, so the text would otherwise depend on the worker's earlier pieces.
    const state = whisper.newState(this.#model);
    if (state === null) throw new Error('whisper.cpp cannot allocate the memory for a piece of audio');
    this.#state = state;
    try {
      const reply = await this.#transcribe(audio, settings, false);
      return this.#hasSkippedSpeech ? await this.#transcribe(audio, settings, true) : reply;
    } finally {
      whisper.freeState(this.#state);
    }
  }

  /** @param needsWords forbids annotations. The model then invents words for music. */
  async #transcribe(
    audio: Int16Array,
    { language, translates, prompt, temperature, hasWords }: PieceSettings,
    needsWords: boolean,
  ): Promise<PieceReply> {
    const sound = soundOf(levelsOf([audio], audio.length));
    const segments: PieceSegment[] = [];
    let read = 0;
    let windows = 0;
    const endWindow = (): void => {
      const count = whisper.segments(this.#state);
      if (count > read) segments.push(...this.#segmentsOfWindow(read, count, audio, sound, hasWords));
      read = count;
    };
    const mayBegin = (): boolean => {
      if (++windows === 1) return true;
      endWindow();
      const reached = read === 0 ? 0 : whisper.segmentEnd(this.#state, read - 1) / TICKS_PER_SECOND;
      return countSound(sound, frameAt(reached)) >= MIN_REST_FRAMES;
    };
    // The model leaves out a segment near the end of its window, which might be cut off, and writes only its start. No piece ends
    // in a word, and encoding a second window for that segment would take a third more time.
    const firstTime = whisper.firstTimeToken(this.#model);
    const mayEnd = (lastButOne: number, last: number): boolean =>
      windows > 1 || Math.min(lastButOne, last) < firstTime || countSound(sound, last - firstTime) < MIN_REST_FRAMES;
    const params = {
      language: language ?? 'auto',
      translate: translates,
      temperature,
      token_timestamps: hasWords,
      suppress_nst: needsWords,
    };
    await withCallbacks({ mayBegin, mayEnd }, (callbacks) =>
      this.#run(audio, { ...params, initial_prompt: prompt === '' ? null : ` ${prompt}`, ...callbacks }),
    );
    endWindow();
    return { language: language ?? this.#language(), segments: withoutRepetitions(segments) };
  }

  async #run(audio: Int16Array, settings: Parameters<typeof whisper.run>[2]): Promise<void> {
    // The engine's own test for no speech is off, because it reads logits that an earlier step has left.
    const fixed = { n_threads: this.#threads, best_of: 5, print_progress: false, no_speech_thold: 2 };
    const params = { ...whisper.defaults(BEAM_SEARCH), ...fixed, ...settings };
    const samples = new Float32Array(audio).map((sample) => sample / 32_768);
    const code = await whisper.run(this.#model, this.#state, params, samples, samples.length);
    // Freeing a null state does nothing.
    if (code === NO_MEMORY_STATE_FREED) this.#state = 0n;
    if (code !== 0) throw new Error(`whisper.cpp failed with the code ${code} on ${samples.length / SAMPLE_RATE} s of audio`);
  }

  #language(): string {
    return whisper.isMultilingual(this.#model) === 0 ? 'en' : whisper.languageCode(whisper.language(this.#state));
  }

  /** The segments of the window that the engine has encoded last. */
  #segmentsOfWindow(from: number, to: number, audio: Int16Array, sound: Uint8Array, hasWords: boolean): PieceSegment[] {
    const state = this.#state;
    const found = Array.from({ length: to - from }, (_, n) => ({
      start: whisper.segmentStart(state, from + n) / TICKS_PER_SECOND,
      end: Math.min(whisper.segmentEnd(state, from + n) / TICKS_PER_SECOND, sound.length / FRAMES_PER_SECOND),
      tokens: Array.from({ length: whisper.tokens(state, from + n) }, (_, i) => whisper.token(state, from + n, i)).flatMap((token) => {
        const bytes = this.#tokens[token.id];
        return bytes === undefined ? [] : { ...token, bytes, start: token.t0 / TICKS_PER_SECOND, end: token.t1 / TICKS_PER_SECOND };
      }),
    }));
    const all = found.flatMap(({ tokens }) => tokens);
    const averageLogprob = all.reduce((sum, { plog }) => sum + plog, 0) / Math.max(1, all.length);
    const noSpeechProbability = this.#noSpeechProbability();
    if (noSpeechProbability > NO_SPEECH.minProbability && averageLogprob < NO_SPEECH.maxLogprob) return [];
    if (noSpeechProbability > MIN_PROBABILITY_WITHOUT_PITCH && !hasPitch(audio)) return [];
    const isBlank = from === 0 && Buffer.concat(all.map(({ bytes }) => bytes)).toString() === BLANK;
    this.#hasSkippedSpeech ||= isBlank && noSpeechProbability <= NO_SPEECH.minProbability;
    return found.flatMap(({ start, end, tokens: written }) => {
      const { tokens, annotations } = withoutAnnotations(written);
      this.#hasSkippedSpeech ||= annotations.some((annotation) => SKIPPED_SPEECH.test(annotation));
      const text = Buffer.concat(tokens.map(({ bytes }) => bytes)).toString();
      const hasSound = countSound(sound, frameAt(start - TIME_TOLERANCE_SECONDS), frameAt(end + TIME_TOLERANCE_SECONDS)) > 0;
      if (!hasSound || !/[\p{L}\p{N}]/u.test(text)) return [];
      const time = withoutSilence(sound, Math.min(start, end), end);
      const words = hasWords ? wordsOf(tokens, time) : [];
      return { ...time, text, tokens: tokens.map(({ id }) => id), averageLogprob, noSpeechProbability, words };
    });
  }

  /** The model predicts this probability after the start token. */
  #noSpeechProbability(): number {
    const model = this.#model;
    if (whisper.decode(model, this.#state, Int32Array.of(whisper.startToken(model)), 1, 0, this.#threads) !== 0) return 0;
    const logits = logitsOf(model, this.#state);
    const own = logits[whisper.noSpeechToken(model)] ?? -Infinity;
    return 1 / logits.reduce((sum, logit) => sum + Math.exp(logit - own), 0);
  }
}

function withoutAnnotations<Token extends { readonly bytes: Uint8Array }>(
  all: readonly Token[],
): { tokens: Token[]; annotations: string[] } {
  const found = [
    ...Buffer.concat(all.map(({ bytes }) => bytes))
      .toString('latin1')
      .matchAll(ANNOTATION),
  ];
  let end = 0;
  const tokens = all.filter(({ bytes }) => {
    end += bytes.length;
    return !found.some(({ index, 0: text }) => index < end && index + text.length > end - bytes.length);
  });
  return { tokens, annotations: found.map(([text]) => text) };
}

/** The model often counts the pauses around a segment as part of it. */
function withoutSilence(sound: Uint8Array, start: number, end: number): Pick<PieceSegment, 'start' | 'end'> {
  const own = sound.subarray(frameAt(start), frameAt(end));
  if (!own.includes(1)) return { start, end };
  const timeOf = (frame: number): number => Math.min(end, start + frame / FRAMES_PER_SECOND);
  return { start: timeOf(own.indexOf(1)), end: timeOf(own.lastIndexOf(1) + 1) };
}
