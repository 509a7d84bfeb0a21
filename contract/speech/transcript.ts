/** The result of a transcription and its formats (docs/models/transcription.md). The fields are those of OpenAI's `verbose_json`. */

export const MAX_RECORDING_BYTES = 2 * 1024 ** 3;

export const TRANSCRIPT_FORMATS = ['json', 'text', 'srt', 'vtt', 'verbose_json'] as const;
export type TranscriptFormat = (typeof TRANSCRIPT_FORMATS)[number];

/** Times are seconds from the start of the recording. */
export interface TranscriptWord {
  readonly word: string;
  readonly start: number;
  readonly end: number;
}

/** About one sentence. Times are seconds from the start of the recording. */
export interface TranscriptSegment {
  /** Counts from 0. */
  readonly id: number;
  /** The start of the piece of audio in which the segment was transcribed, in hundredths of a second. */
  readonly seek: number;
  readonly start: number;
  readonly end: number;
  /** With the space before it, in languages that have spaces. */
  readonly text: string;
  readonly tokens: readonly number[];
  readonly temperature: number;
  readonly avg_logprob: number;
  readonly compression_ratio: number;
  readonly no_speech_prob: number;
}

export interface Transcript {
  readonly task: 'transcribe' | 'translate';
  /** The English name of the text's language, in lower case. */
  readonly language: string;
  /** Seconds. */
  readonly duration: number;
  readonly text: string;
  readonly segments: readonly TranscriptSegment[];
  /** Present if they were asked for. */
  readonly words?: readonly TranscriptWord[];
  /** Present if the text is empty or may lack a part of the recording. Each is a sentence in ASCII that says why. */
  readonly warnings?: readonly string[] | undefined;
}

export interface TranscriptionProgress {
  /** The transcribed share of the recording's speech, from 0 to 1. */
  readonly fraction: number;
  /** The seconds of the recording; null until it is decoded. */
  readonly duration: number | null;
  /** Why no machine works on the transcription, in one sentence; null while one does. */
  readonly waiting: string | null;
}

export const VTT_HEADER = 'WEBVTT\n\n';

export function textOf(segments: readonly Pick<TranscriptSegment, 'text'>[]): string {
  return segments.map(({ text }) => text).join('');
}

function timestamp(seconds: number, separator: string): string {
  const ms = Math.round(seconds * 1_000);
  const [h, m, s] = [ms / 3_600_000, (ms / 60_000) % 60, (ms / 1_000) % 60].map((part) => String(Math.floor(part)).padStart(2, '0'));
  return `${h}:${m}:${s}${separator}${String(ms % 1_000).padStart(3, '0')}`;
}

/** One cue for each segment. A line break or an arrow in a text would end its cue, and WebVTT reads `<` and `&` as markup. */
export function cuesOf(segments: readonly TranscriptSegment[], format: 'srt' | 'vtt'): string {
  const cues = segments.map(({ id, start, end, text }) => {
    const line = text
      .trim()
      .replaceAll(/\s+/g, ' ')
      .replaceAll(/-{2,}>/g, '->');
    if (format === 'srt') return `${id + 1}\n${timestamp(start, ',')} --> ${timestamp(end, ',')}\n${line}\n\n`;
    return `${timestamp(start, '.')} --> ${timestamp(end, '.')}\n${line.replaceAll('&', '&amp;').replaceAll('<', '&lt;')}\n\n`;
  });
  return cues.join('');
}

/** The transcript as the content of a file. */
export function formatTranscript(transcript: Transcript, format: TranscriptFormat): string {
  const { text, segments } = transcript;
  if (format === 'text') return `${text}\n`;
  if (format === 'srt' || format === 'vtt') return (format === 'vtt' ? VTT_HEADER : '') + cuesOf(segments, format);
  return `${JSON.stringify(format === 'json' ? { text } : transcript)}\n`;
}
