import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { jsonLine, SAMPLE_BYTES, type Span, type SpeechOrder } from '#contract/speech/speech-shards.ts';

import { mixed, mixesOf } from './channels.ts';
import { BadRecording, decodeAudio, type Decoded, tracksOf } from './decode-audio.ts';
import { findPieces, levelsOf } from './find-pieces.ts';
import { SpeechModel } from './speech-model.ts';

/**
 * The persistent worker of transcriptions (docs/reference/workers.md). It runs in the sandbox, in an environment with ffmpeg and
 * whisper.cpp. Its arguments are the model's file and the number of threads. It prints nothing of a recording, and keeps no file from one
 * shard to the next.
 */

const REQUESTS_FD = 3;
const REPLIES_FD = 4;
/** Large enough for a request's line of JSON and the audio of one piece, a section that Whisper transcribes at once. */
const CHUNK_BYTES = 1024 ** 2;
const CHUNK_SAMPLES = CHUNK_BYTES / SAMPLE_BYTES;
/** At most this many silent tracks are skipped. */
const MAX_SKIPPED_TRACKS = 8;
const [, , modelFile = '', threads = '1'] = process.argv;
const chunk = Buffer.alloc(CHUNK_BYTES);
let model: SpeechModel | undefined;

type Recording = Decoded & { readonly descriptor: number };

/** The result is valid until the next use of `chunk`. */
function receive(size: number): Buffer {
  for (let at = 0; at < size;) {
    const count = readSync(REQUESTS_FD, chunk, at, size - at, null);
    if (count === 0) process.exit(0);
    at += count;
  }
  return chunk.subarray(0, size);
}

function writeAll(descriptor: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) at += writeSync(descriptor, bytes, at);
}

/** @param restBytes the part of the body that the caller writes afterwards */
function send(header: object, body: Uint8Array = new Uint8Array(), restBytes = 0): void {
  const head = Buffer.from(`00000000${JSON.stringify(header)}`);
  head.writeUInt32LE(head.length - 8, 0);
  head.writeUInt32LE(body.length + restBytes, 4);
  writeAll(REPLIES_FD, Buffer.concat([head, body]));
}

/** The samples of each channel in a span of the decoded audio. */
function read({ descriptor, channels }: Recording, [start, end]: Span): Int16Array[] {
  const all = new Int16Array((end - start) * channels);
  readSync(descriptor, all, 0, all.byteLength, start * channels * SAMPLE_BYTES);
  return channels === 1 ? [all] : [0, 1].map((channel) => new Int16Array(end - start).map((_, n) => all[2 * n + channel] ?? 0));
}

/** Finds the pieces with speech. It uses the louder channel of each frame, because the sum of both may cancel out. */
function piecesOf(recording: Recording): Span[] {
  const { samples, channels } = recording;
  function* chunksOf(channel: number): Generator<Int16Array> {
    for (let at = 0; at < samples; at += CHUNK_SAMPLES)
      yield* read(recording, [at, Math.min(samples, at + CHUNK_SAMPLES)]).slice(channel, channel + 1);
  }
  const left = levelsOf(chunksOf(0), samples);
  const right = channels > 1 ? levelsOf(chunksOf(1), samples) : [];
  return findPieces(
    left.map((level, n) => Math.max(level, right[n] ?? 0)),
    samples,
  );
}

/** Takes the first track that has sound. Both files are deleted when it returns. @throws BadRecording */
function decodeRequest(
  first: Buffer,
  restBytes: number,
): Recording & { readonly pieces: Span[]; readonly track: readonly [number, number] } {
  const folder = mkdtempSync(path.join(tmpdir(), 'recording-'));
  try {
    const from = path.join(folder, 'recording');
    const to = path.join(folder, 'decoded');
    const upload = openSync(from, 'w');
    writeAll(upload, first);
    for (let left = restBytes; left > 0; left -= CHUNK_BYTES) writeAll(upload, receive(Math.min(left, CHUNK_BYTES)));
    closeSync(upload);
    const tracks = tracksOf(from);
    for (const [tried, track] of tracks.entries()) {
      const recording = { ...decodeAudio(from, to, track), descriptor: openSync(to, 'r') };
      const pieces = piecesOf(recording);
      const unread = tracks.length - tried - 1;
      if (pieces.length > 0 || unread === 0 || tried >= MAX_SKIPPED_TRACKS) return { ...recording, pieces, track: [track.index, unread] };
      closeSync(recording.descriptor);
    }
    throw new BadRecording('has no audio track');
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function split(job: string, first: Buffer, restBytes: number): void {
  const recording = decodeRequest(first, restBytes);
  const { samples, isCut, track } = recording;
  const mixes = recording.pieces.flatMap((span) => {
    const [left, right] = recording.channels > 1 ? read(recording, span) : [];
    return (left && right ? mixesOf(left, right) : [[1, 0] as const]).map((mix) => ({ span, mix }));
  });
  const pieces = mixes.map(({ span }) => span);
  const audioBytes = pieces.reduce((sum, [start, end]) => sum + (end - start) * SAMPLE_BYTES, 0);
  send({ type: 'result' }, jsonLine({ job, samples, pieces, isCut, track }), audioBytes);
  for (const { span, mix } of mixes) writeAll(REPLIES_FD, new Uint8Array(mixed(read(recording, span), mix).buffer));
  closeSync(recording.descriptor);
}

async function serve(bodyBytes: number): Promise<void> {
  const first = receive(Math.min(bodyBytes, CHUNK_BYTES));
  const lineEnd = first.indexOf('\n');
  const order = JSON.parse(first.toString('utf8', 0, lineEnd)) as SpeechOrder;
  if (order.type === 'split') return split(order.job, first.subarray(lineEnd + 1), bodyBytes - first.length);
  const audio = new Int16Array(new Uint8Array(first.subarray(lineEnd + 1)).buffer);
  // Loaded only now, so that a file which is no recording is refused sooner.
  model ??= new SpeechModel(modelFile, Number(threads));
  send({ type: 'result' }, jsonLine(await model.transcribe(audio, order.settings)));
}

send({ type: 'ready' });
for (;;) {
  const sizes = receive(8);
  const headerBytes = sizes.readUInt32LE(0);
  const bodyBytes = sizes.readUInt32LE(4);
  receive(headerBytes);
  try {
    await serve(bodyBytes);
  } catch (error) {
    if (!(error instanceof BadRecording)) {
      // A part of the request may be unread, so this worker cannot serve another.
      send({ type: 'error', message: error instanceof Error ? error.message : String(error) });
      process.exit(1);
    }
    send({ type: 'result' }, jsonLine({ problem: error.message, isTooLong: error.isTooLong }));
  }
  chunk.fill(0);
}
