import { sizeText } from '#contract/data/size-text.ts';
import { MAX_RECORDING_BYTES } from '#contract/speech/transcript.ts';
import { GridError } from '#runtime/errors.ts';

import { cutChecks } from './cut-checks.ts';

/** Refuses the files that are plainly no recordings, without a machine. Only ffmpeg in the sandbox decides what is a recording. */

const START_BYTES = 512;
const OTHER_FILES: readonly (readonly [start: RegExp, what: string])[] = [
  [/^%PDF-/, 'a PDF document'],
  [/^PK\x03\x04/, 'a ZIP archive or an office document'], // oxlint-disable-line no-control-regex
  [/^(?:\x89PNG|\xff\xd8\xff|GIF8)/, 'an image'],
  // AMR begins with a line of text, and MPEG audio with 0xFF.
  [/^(?!#!AMR|RIFF|OggS|fLaC|ID3)[\t\n\r -~\x80-\xf4]+$/, 'text'],
];

export function recordingTooLarge(): GridError {
  return new GridError('TOO_LARGE', `The file is larger than the limit of ${sizeText(MAX_RECORDING_BYTES)}.`, {
    path: 'file',
    fix: 'Compress it, or take its audio track: `ffmpeg -i FILE -vn -ac 1 audio.ogg`.',
  });
}

function checkStart(start: Buffer): void {
  if (start.length === 0) throw new GridError('BAD_REQUEST', 'The file is empty.', { path: 'file' });
  const what = OTHER_FILES.find(([pattern]) => pattern.test(start.toString('latin1')))?.[1];
  if (what !== undefined) throw new GridError('BAD_REQUEST', `The file is not audio or video, but ${what}.`, { path: 'file' });
}

/**
 * Yields `line` (the worker's order) and then the file. Calls `onCut` if the file is truncated. @throws GridError BAD_REQUEST, TOO_LARGE
 */
export async function* checkedRecording(line: Uint8Array, file: AsyncIterable<Uint8Array>, onCut: () => void): AsyncGenerator<Uint8Array> {
  let start = Buffer.alloc(0);
  let size = 0;
  let checks = cutChecks();
  yield line;
  for await (const chunk of file) {
    if (size < START_BYTES) start = Buffer.concat([start, chunk.subarray(0, START_BYTES - size)]);
    if (size < START_BYTES && start.length === START_BYTES) checkStart(start);
    const magic = start.toString('latin1', 0, 4);
    checks = checks.filter((check) => check.magic.startsWith(magic));
    for (const check of checks) check.add(chunk, size);
    size += chunk.length;
    if (size > MAX_RECORDING_BYTES) throw recordingTooLarge();
    yield chunk;
  }
  if (size < START_BYTES) checkStart(start);
  if (checks.some((check) => check.isCut(size))) onCut();
}
