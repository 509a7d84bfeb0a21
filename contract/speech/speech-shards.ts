/**
 * The shards of a transcription (decision 0064). An input or an output is one line of JSON, followed by audio if it has any. Decoded audio
 * is mono, in signed 16-bit little-endian samples. The worker's bundle contains this file, so it imports nothing.
 */

export const SAMPLE_RATE = 16_000;
export const SAMPLE_BYTES = 2;
export const MAX_RECORDING_HOURS = 24;
/** A recording is split into pieces of at most this length, which is what Whisper reads at once. */
export const MAX_PIECE_SECONDS = 30;

/** Samples from `start` up to `end`, which is excluded. */
export type Span = readonly [start: number, end: number];

export interface PieceSettings {
  /** A code of languages.ts. Null: it is detected. */
  readonly language: string | null;
  readonly translates: boolean;
  readonly prompt: string;
  readonly temperature: number;
  readonly hasWords: boolean;
}

/** `job` makes each stored object unique, so that it belongs to one transcription and nobody can guess its hash. */
export type SpeechOrder = { readonly job: string } & (
  | { readonly type: 'split' }
  | { readonly type: 'transcribe'; readonly settings: PieceSettings }
);

/**
 * The audio of the pieces follows, without the silence between them. A span is listed twice if its channels have different speakers.
 * `track` has the index of the decoded track, and the number of those that were not read. `problem` completes "The file".
 */
export type SplitReply =
  | {
      readonly job: string;
      readonly samples: number;
      readonly pieces: readonly Span[];
      readonly isCut: boolean;
      readonly track: readonly [number, number];
    }
  | { readonly problem: string; readonly isTooLong?: boolean | undefined };

/** Times are seconds from the start of the piece. */
export interface PieceSegment {
  readonly start: number;
  readonly end: number;
  readonly text: string;
  readonly tokens: readonly number[];
  readonly averageLogprob: number;
  readonly noSpeechProbability: number;
  readonly words: readonly { readonly word: string; readonly start: number; readonly end: number }[];
}

export interface PieceReply {
  readonly language: string;
  readonly segments: readonly PieceSegment[];
}

export function jsonLine(value: SpeechOrder | SplitReply | PieceReply): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(value)}\n`);
}
