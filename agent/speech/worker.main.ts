import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { jsonLine, SAMPLE_BYTES, type SpeechOrder } from '#contract/speech/speech-shards.ts';

import { BadRecording, decodeAudio } from './decode-audio.ts';
import { findPieces, levelsOf } from './find-pieces.ts';
import { SpeechModel } from './speech-model.ts';

/**
 * The persistent worker of transcriptions (docs/reference/workers.md). It runs in the sandbox, in an environment with ffmpeg and
 * whisper.cpp. Its arguments are the model's file and the number of threads. It prints nothing of a recording, and keeps no file from one
 * shard to the next.
 */

const [REQUESTS, REPLIES] = [3, 4];
/** An order's line and the audio of a piece fit into one chunk. */
const CHUNK_BYTES = 1024 ** 2;
const [, , modelFile = '', threads = '1'] = process.argv;
const chunk = Buffer.alloc(CHUNK_BYTES);
let model: SpeechModel | undefined;

/** The result is valid until the next use of `chunk`. */
function receive(size: number): Buffer {
  for (let at = 0; at < size;) {
    const count = readSync(REQUESTS, chunk, at, size - at, null);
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
  writeAll(REPLIES, Buffer.concat([head, body]));
}

function* samplesOf(descriptor: number, start: number, end: number): Generator<Int16Array> {
  for (let at = start; at < end; at += CHUNK_BYTES / SAMPLE_BYTES) {
    const count = readSync(descriptor, chunk, 0, Math.min(CHUNK_BYTES, (end - at) * SAMPLE_BYTES), at * SAMPLE_BYTES);
    yield new Int16Array(chunk.buffer, 0, count / SAMPLE_BYTES);
  }
}

/** Returns the open file of the decoded audio. Both files are deleted by then. @throws BadRecording */
function decodeRequest(first: Buffer, restBytes: number): { readonly decoded: number; readonly samples: number } {
  const folder = mkdtempSync(path.join(tmpdir(), 'recording-'));
  try {
    const [from, to] = [path.join(folder, 'recording'), path.join(folder, 'decoded')];
    const recording = openSync(from, 'w');
    writeAll(recording, first);
    for (let left = restBytes; left > 0; left -= CHUNK_BYTES) writeAll(recording, receive(Math.min(left, CHUNK_BYTES)));
    closeSync(recording);
    const samples = decodeAudio(from, to);
    return { decoded: openSync(to, 'r'), samples };
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function split(job: string, first: Buffer, restBytes: number): void {
  const { decoded, samples } = decodeRequest(first, restBytes);
  const pieces = findPieces(levelsOf(samplesOf(decoded, 0, samples), samples), samples);
  const audioBytes = pieces.reduce((sum, [start, end]) => sum + (end - start) * SAMPLE_BYTES, 0);
  send({ type: 'result' }, jsonLine({ job, samples, pieces }), audioBytes);
  for (const piece of pieces) for (const { byteLength } of samplesOf(decoded, ...piece)) writeAll(REPLIES, chunk.subarray(0, byteLength));
  closeSync(decoded);
}

function serve(bodyBytes: number): void {
  const first = receive(Math.min(bodyBytes, CHUNK_BYTES));
  const lineEnd = first.indexOf('\n');
  const order = JSON.parse(first.toString('utf8', 0, lineEnd)) as SpeechOrder;
  if (order.type === 'split') return split(order.job, first.subarray(lineEnd + 1), bodyBytes - first.length);
  const audio = new Int16Array(new Uint8Array(first.subarray(lineEnd + 1)).buffer);
  // Loaded only now, so that a file which is no recording is refused sooner.
  model ??= new SpeechModel(modelFile, Number(threads));
  send({ type: 'result' }, jsonLine(order.type === 'detect' ? model.detectLanguage(audio) : model.transcribe(audio, order.settings)));
}

send({ type: 'ready' });
for (;;) {
  const sizes = receive(8);
  const [headerBytes, bodyBytes] = [sizes.readUInt32LE(0), sizes.readUInt32LE(4)];
  receive(headerBytes);
  try {
    serve(bodyBytes);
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
