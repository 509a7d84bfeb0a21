import { existsSync, readdirSync } from 'node:fs';
import { rm, stat, unlink } from 'node:fs/promises';
import path from 'node:path';

import type { VoteObjects } from '#contract/agent/vote-objects.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { type ByteFile, concatFiles } from '#contract/gguf/gguf-writer.ts';
import { MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';

/**
 * An output on the agent's disk. A large file is not copied into it, but lies beside it as a part:
 *
 *   NAME          has the size of the whole output, with a hole for each part
 *   NAME+OFFSET   the bytes from that offset on
 *
 * The outputs that version 0.1.0 has left in a state folder have no parts.
 */

/** The smallest file that becomes a part. An output that is small enough for a batch therefore has no parts. */
export const MIN_PART_BYTES = MAX_BATCH_BYTES;

export const partPath = (file: string, offset: number): string => `${file}+${offset}`;

/** The file of the attachment that belongs to the output in `file`. */
export const attachmentPath = (file: string): string => `${file}.attachment`;

/** The output that a file is, or to which it belongs as a part or an attachment. */
export const wholeOf = (name: string): string => name.replace(/(\.attachment)?(\+\d+)?$/, '');

/** An output or an attachment that waits for its upload. */
export interface WaitingOutput {
  readonly file: string;
  readonly output: ObjectRef;
}

/** The files of the objects that are too large for their vote. The larger is first, because the grid budgets for the first offer. */
export function waitingOutputs(file: string, vote: VoteObjects): WaitingOutput[] {
  const waiting = vote.bytes === undefined ? [{ file, output: vote.output }] : [];
  if (vote.attachment !== undefined && vote.attachmentBytes === undefined)
    waiting.push({ file: attachmentPath(file), output: vote.attachment });
  return waiting.sort((a, b) => b.output.size - a.output.size);
}

/** The parts of an output of this size, in order. */
export function partsOf(file: string, size: number): { readonly part: string; readonly offset: number }[] {
  const folder = path.dirname(file);
  const prefix = `${path.basename(file)}+`;
  const names = size > MIN_PART_BYTES && existsSync(folder) ? readdirSync(folder) : [];
  const offsets = names.flatMap((name) => (name.startsWith(prefix) ? Number(name.slice(prefix.length)) : []));
  return offsets.sort((a, b) => a - b).map((offset) => ({ part: partPath(file, offset), offset }));
}

export async function removeOutput(file: string, size: number): Promise<void> {
  await unlink(file).catch(nullIfMissing);
  for (const { part } of partsOf(file, size)) await rm(part, { force: true });
}

export interface OpenedOutput extends ByteFile {
  /** Each read appends the files that it begins, as `PageEviction` needs them. */
  readonly openedFiles: string[];
}

export async function openOutput(file: string | ByteFile): Promise<OpenedOutput> {
  if (typeof file !== 'string') return { ...file, openedFiles: [] };
  const { size } = await stat(file);
  const ranges: ByteFile[] = [];
  const openedFiles: string[] = [];
  let at = 0;
  function add(source: string, from: number, to: number): void {
    function read(start: number, end: number): AsyncIterable<Uint8Array> {
      openedFiles.push(source);
      return diskFile(source, to).read(from + start, from + end);
    }
    ranges.push({ size: to - from, read });
    at += to - from;
  }
  for (const { part, offset } of partsOf(file, size)) {
    add(file, at, offset);
    add(part, 0, (await stat(part)).size);
  }
  add(file, at, size);
  return { ...concatFiles(ranges), openedFiles };
}
