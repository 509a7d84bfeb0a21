import { LIMITS } from '#actors/generation/generation-work.ts';
import { type ByteFile, readRange } from '#contract/gguf/gguf-writer.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import {
  jsonLine,
  type PieceReply,
  type PieceSegment,
  type PieceSettings,
  SAMPLE_RATE,
  type SpeechOrder,
} from '#contract/speech/speech-shards.ts';
import type { TranscriptionProgress } from '#contract/speech/transcript.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import type { PrivateJobClient } from './private-job-client.ts';
import { type Piece, placePiece, readPiece, readSplit, type TranscriptPart } from './replies.ts';

/**
 * The shards of one transcription:
 *
 *   split ──▶ transcribe, one piece after another until the language is known ──▶ transcribe, all other pieces at once
 */

/** Pieces are appended to the job in batches that double up to this size, so the first pieces start at once. */
const MAX_PIECES_PER_APPEND = 32;
const MAX_PIECES_AHEAD = 2_000;
const PARALLEL_COPIES = 4;
/** The language is that of the first text with this many tokens. */
const SENTENCE_TOKENS = 12;
/** If this many texts are all shorter, the longest of them decides the language. */
const DETECTION_CANDIDATES = 3;

export interface PieceListener {
  /** Called when the file has proved to be a recording. Its rejection ends the transcription. It may call `wait` repeatedly to delay it. */
  decoded(seconds: number, wait: (reason: string) => Promise<void>): Promise<void>;
  /** Called in the order of the recording. `seconds` is the end of the piece. */
  transcribed(part: TranscriptPart, seconds: number): void;
  progressed(progress: TranscriptionProgress): void;
}

export interface RecordingRequest {
  readonly settings: PieceSettings;
  /** The client accepts the transcript of a file that is cut off, or of one of several tracks. */
  readonly acceptsPart: boolean;
}

/**
 * The language is null if the recording has no speech.
 *
 * @throws as `PrivateJobClient` and `readSplit`; GridError BAD_REQUEST if only a part of the file can be transcribed
 */
export async function transcribePieces(
  job: PrivateJobClient,
  recording: ObjectRef,
  { settings: given, acceptsPart, isUploadCut }: RecordingRequest & { readonly isUploadCut: boolean },
  listener: PieceListener,
  clock: Pick<Clock, 'now'>,
): Promise<{ readonly language: string | null; readonly warnings: readonly string[] }> {
  let progress: TranscriptionProgress = { fraction: 0, duration: null, waiting: null };
  const startedAt = clock.now();

  /** Every wait calls it about once a second. The time limit of a completion applies, plus the length of the recording. */
  function report(change: Partial<TranscriptionProgress>): void {
    listener.progressed((progress = { ...progress, ...change }));
    if (clock.now() - startedAt <= LIMITS.totalMs + (progress.duration ?? 0) * 1_000) return;
    throw new GridError('MODEL_FAILED', `The transcription has exceeded its time limit (${progress.waiting ?? 'still running'}).`);
  }

  async function run(input: ObjectRef): Promise<ByteFile> {
    await job.append([input]);
    for (;;) {
      report({ waiting: await job.receive(true) });
      const output = job.take(job.shards - 1);
      if (output !== undefined) return output;
    }
  }
  const store = async (order: SpeechOrder, { audio }: Piece): Promise<ObjectRef> =>
    job.store(Buffer.concat([jsonLine(order), await readRange(audio, 0, audio.size)]));

  const {
    samples,
    pieces,
    isCut,
    track: [track, skippedTracks],
  } = await readSplit(await run(recording));
  const duration = samples / SAMPLE_RATE;
  const warnings: string[] = [];
  if (isCut || isUploadCut) warnings.push(`The file is cut off or damaged after ${Math.round(duration)} seconds.`);
  if (skippedTracks > 0)
    warnings.push(
      `The file has audio tracks beside track ${track + 1}. Extract each with ffmpeg -i FILE -map 0:a:N track.ogg, where N counts from 0.`,
    );
  if (warnings.length > 0 && !acceptsPart) {
    const fix = 'To transcribe only this part of the file, set the field partial=true, or --partial in the CLI.';
    throw new GridError('BAD_REQUEST', warnings.join(' '), { path: 'file', fix });
  }
  await listener.decoded(duration, (waiting) => {
    report({ duration, waiting });
    return job.idle();
  });
  report({ duration, waiting: null });
  const orderOf = (language: string | null): SpeechOrder => ({ job: job.id, type: 'transcribe', settings: { ...given, language } });
  const { language, replies } = await findLanguage(pieces, given.language, async (piece) =>
    readPiece(await run(await store(orderOf(null), piece))),
  );
  const remaining = pieces.filter((piece) => !replies.has(piece));
  const firstShard = job.shards;
  let received = 0;
  let segments = 0;
  async function nextReply(): Promise<PieceReply> {
    for (;;) {
      const output = job.take(firstShard + received);
      if (output !== undefined) return readPiece(output).finally(() => received++);
      const sent = job.shards - firstShard;
      const more = sent - received >= MAX_PIECES_AHEAD ? [] : remaining.slice(sent, sent + Math.min(MAX_PIECES_PER_APPEND, sent + 2));
      if (more.length > 0) await job.append(await storeAll(more, (piece) => store(orderOf(language), piece)));
      report({ waiting: await job.receive(more.length === 0) });
    }
  }
  const spanSegments: PieceSegment[] = [];
  for (const [index, piece] of pieces.entries()) {
    const { span } = piece;
    spanSegments.push(...(replies.get(piece) ?? (await nextReply())).segments);
    // Two channels of the same span are separate pieces, whose segments are merged.
    if (pieces[index + 1]?.span[0] === span[0]) continue;
    const part = placePiece(
      spanSegments.splice(0).sort((a, b) => a.start - b.start),
      span,
      segments,
      given.temperature,
    );
    listener.transcribed(part, span[1] / SAMPLE_RATE);
    segments += part.segments.length;
    report({ fraction: (index + 1) / pieces.length });
  }
  const sounds = pieces.length > 0 ? 'only music, noise or sounds that the model cannot read' : 'only silence or steady noise';
  if (segments === 0) warnings.push(`No speech was found: the recording has ${sounds}.`);
  return { language, warnings };
}

/**
 * Transcribes the first pieces in their own languages until one has a sentence, since they may be music or a cough.
 *
 * @returns the language of the longest text, and the replies that need not be repeated in it
 */
async function findLanguage(
  pieces: readonly Piece[],
  given: string | null,
  transcribe: (piece: Piece) => Promise<PieceReply>,
): Promise<{ readonly language: string | null; readonly replies: ReadonlyMap<Piece, PieceReply> }> {
  const replies: [Piece, PieceReply][] = [];
  let language = given;
  let longestTokens = 0;
  let texts = 0;
  for (const piece of given === null ? pieces : []) {
    const reply = await transcribe(piece);
    replies.push([piece, reply]);
    const tokens = reply.segments.reduce((sum, segment) => sum + segment.tokens.length, 0);
    if (tokens > longestTokens) {
      language = reply.language;
      longestTokens = tokens;
    }
    if (longestTokens >= SENTENCE_TOKENS || (tokens > 0 && ++texts === DETECTION_CANDIDATES)) break;
  }
  return { language, replies: new Map(replies.filter(([, reply]) => reply.segments.length === 0 || reply.language === language)) };
}

/** Rejects only when every copy has ended, so that the erasure knows them all. */
async function storeAll(pieces: readonly Piece[], store: (piece: Piece) => Promise<ObjectRef>): Promise<ObjectRef[]> {
  const settled = await mapBounded(pieces, PARALLEL_COPIES, (piece) => Promise.allSettled([store(piece)]));
  return settled.map(([result]) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  });
}
