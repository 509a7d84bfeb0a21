import { deflateSync } from 'node:zlib';

import { z } from 'zod';

import { type ByteFile, readRange, sliceFile } from '#contract/gguf/gguf-writer.ts';
import { LANGUAGES } from '#contract/speech/languages.ts';
import {
  MAX_PIECE_SECONDS,
  MAX_RECORDING_HOURS,
  type PieceReply,
  SAMPLE_BYTES,
  SAMPLE_RATE,
  type Span,
  type SplitReply,
} from '#contract/speech/speech-shards.ts';
import type { TranscriptSegment, TranscriptWord } from '#contract/speech/transcript.ts';
import { GridError } from '#runtime/errors.ts';

/** Reads the outputs of a transcription's shards, which are untrusted. The first shard splits the recording into pieces. */

const MAX_LINE_BYTES = 1024 ** 2;

const Sample = z
  .int()
  .min(0)
  .max(MAX_RECORDING_HOURS * 3_600 * SAMPLE_RATE);
const Split = z.union([
  z.object({ problem: z.string().max(300), isTooLong: z.boolean().optional() }),
  z.object({
    job: z.string(),
    samples: Sample,
    pieces: z.array(z.tuple([Sample, Sample])),
    isCut: z.boolean(),
    /** The index of the audio track that was read, and the number of skipped tracks. */
    track: z.tuple([Sample, Sample]),
  }),
]) satisfies z.ZodType<SplitReply>;

const Time = { start: z.number().min(0).max(MAX_PIECE_SECONDS), end: z.number().min(0).max(MAX_PIECE_SECONDS) };
const Piece = z.object({
  language: z.enum(LANGUAGES),
  segments: z.array(
    z.object({
      ...Time,
      text: z.string(),
      tokens: z.array(z.int()),
      averageLogprob: z.number(),
      noSpeechProbability: z.number(),
      words: z.array(z.object({ word: z.string(), ...Time })),
    }),
  ),
}) satisfies z.ZodType<PieceReply>;

export interface Piece {
  readonly span: Span;
  readonly audio: ByteFile;
}

function invalid(): GridError {
  return new GridError('MODEL_FAILED', 'A machine returned an invalid result.', { fix: 'Try again.' });
}

async function readLine<T>(output: ByteFile, schema: z.ZodType<T>): Promise<{ readonly value: T; readonly end: number }> {
  const start = await readRange(output, 0, Math.min(output.size, MAX_LINE_BYTES));
  const end = start.indexOf(0x0a) + 1;
  try {
    return { value: schema.parse(JSON.parse(new TextDecoder().decode(start.subarray(0, end)))), end };
  } catch {
    // The parser's message may quote the text.
    throw invalid();
  }
}

/** @throws GridError BAD_REQUEST or TOO_LARGE for the file; MODEL_FAILED */
export async function readSplit(
  output: ByteFile,
): Promise<Omit<Extract<SplitReply, { samples: number }>, 'pieces'> & { readonly pieces: readonly Piece[] }> {
  const { value, end } = await readLine(output, Split);
  if ('problem' in value)
    throw new GridError(value.isTooLong === true ? 'TOO_LARGE' : 'BAD_REQUEST', `The file ${value.problem}.`, { path: 'file' });
  let offset = end;
  let previousEnd = 0;
  const pieces = value.pieces.map(([from, to], n): Piece => {
    const isSecondChannel = String(value.pieces[n - 1]) === String([from, to]) && value.pieces[n - 2]?.[0] !== from;
    if ((from < previousEnd && !isSecondChannel) || to <= from || to > value.samples || to - from > MAX_PIECE_SECONDS * SAMPLE_RATE)
      throw invalid();
    const audio = sliceFile(output, offset, (to - from) * SAMPLE_BYTES);
    offset = offset + audio.size;
    previousEnd = to;
    return { span: [from, to], audio };
  });
  if (offset !== output.size) throw invalid();
  return { ...value, pieces };
}

/** @throws GridError MODEL_FAILED */
export async function readPiece(output: ByteFile): Promise<PieceReply> {
  return (await readLine(output, Piece)).value;
}

export interface TranscriptPart {
  readonly segments: readonly TranscriptSegment[];
  readonly words: readonly TranscriptWord[];
}

/** Converts the times of a piece's segments and words into times in the whole recording. */
export function placePiece(segments: PieceReply['segments'], [from, to]: Span, firstId: number, temperature: number): TranscriptPart {
  const recordingTimeOf = (seconds: number): number => Math.round(Math.min(from / SAMPLE_RATE + seconds, to / SAMPLE_RATE) * 1_000) / 1_000;
  const all = Buffer.from(segments.map(({ text }) => text).join(''));
  const ratio = all.length / deflateSync(all).length;
  return {
    segments: segments.map(({ start, end, text, tokens, averageLogprob, noSpeechProbability }, n) => ({
      id: firstId + n,
      seek: Math.round((100 * from) / SAMPLE_RATE),
      start: recordingTimeOf(start),
      end: recordingTimeOf(end),
      text,
      tokens,
      temperature,
      avg_logprob: averageLogprob,
      compression_ratio: ratio,
      no_speech_prob: noSpeechProbability,
    })),
    words: segments.flatMap(({ words }) =>
      words.map(({ word, start, end }) => ({ word, start: recordingTimeOf(start), end: recordingTimeOf(end) })),
    ),
  };
}
