import { ENGINE_ARCHITECTURES } from '#contract/gguf/engine-architectures.ts';
import { BadGguf, type ByteSource } from '#contract/gguf/gguf-bytes.ts';
import { GGUF_LIMITS, type GgufFrame, readGgufFrame, textOf } from '#contract/gguf/gguf-frame.ts';
import { type GgufHeader, parseGgufHeader } from '#contract/gguf/gguf-header.ts';
import { ONNX } from '#contract/gguf/gguf-onnx.ts';
import { checkPartNumber, type GgufPart, joinGgufParts } from '#contract/gguf/gguf-split.ts';
import { WHISPER } from '#contract/gguf/gguf-whisper.ts';
import { type ByteFile, readRange } from '#contract/gguf/gguf-writer.ts';
import { GridError } from '#runtime/errors.ts';
import { refuseLfsPointer } from '#runtime/files/lfs-pointer.ts';

/** The checks that a model file passes before it is stored. Each throws a GridError BAD_MODEL that names the cause. */

/** A model file, or one part of a multi-part model. */
export interface NamedFile {
  readonly name: string;
  readonly file: ByteFile;
}

/** Most headers take a few MiB. The parser runs on a longer prefix of the file each time it needs more. */
const PREFIX_LENGTHS = [4 * 1024 ** 2, 16 * 1024 ** 2, 64 * 1024 ** 2, GGUF_LIMITS.headerBytes];

/** The parser asked for bytes beyond the prefix. */
class NeedsMore extends Error {}

/** Checks a complete model and returns its header. */
export async function checkModel(file: ByteFile): Promise<GgufHeader> {
  const header = await readHeader(file, parseGgufHeader);
  checkArchitecture(header.architecture);
  if (header.tensorCount === 0) throw refusal(new BadGguf('tensors', 'it has a vocabulary but no weights'));
  return header;
}

/** Checks each file's header, and joins the parts of a multi-part model. A single file is returned as it is. */
export async function joinFiles(files: readonly NamedFile[]): Promise<ByteFile> {
  const parts: GgufPart[] = [];
  for (const [index, { name, file }] of files.entries()) {
    parts.push({ file, frame: await readHeader(file, (source) => readPart(source, index, files.length), name) });
  }
  const [first, ...others] = parts;
  if (first === undefined) throw new Error('internal error: joinFiles needs at least one model file, but got none');
  try {
    return others.length === 0 ? first.file : joinGgufParts(first, others);
  } catch (error) {
    throw error instanceof BadGguf ? refusal(error) : error;
  }
}

/** Checks the header of a file of which only `available` bytes have been downloaded. Returns false if the header is not complete yet. */
export async function checkFileStart({ name, file }: NamedFile, available: number, index: number, count: number): Promise<boolean> {
  return (await parsePrefix(file, available, (source) => readPart(source, index, count), name)) !== null;
}

/** Runs a synchronous GGUF parser on the start of a file. */
export async function readHeader<T>(file: ByteFile, parse: (source: ByteSource) => T, name?: string): Promise<T> {
  if (file.size === 0) throw new GridError('BAD_MODEL', `${name ?? 'the model file'} is empty`, { path: 'file' });
  for (const length of PREFIX_LENGTHS) {
    const parsed = await parsePrefix(file, length, parse, name);
    if (parsed !== null) return parsed.value;
  }
  throw new GridError('BAD_MODEL', 'the header of the model file is larger than 256 MiB');
}

/** Returns a BAD_MODEL error, and throws any other. A model whose projector is unsupported still serves text. */
export function badModelOf(error: unknown): GridError {
  if (error instanceof GridError && error.code === 'BAD_MODEL') return error;
  throw error;
}

function readPart(source: ByteSource, index: number, count: number): GgufFrame {
  const frame = readGgufFrame(source);
  checkPartNumber(frame, index, count);
  const architecture = textOf(frame, 'general.architecture');
  if (architecture !== null) checkArchitecture(architecture);
  return frame;
}

function checkArchitecture(architecture: string): void {
  if (ENGINE_ARCHITECTURES.has(architecture) || architecture === WHISPER || architecture === ONNX) return;
  throw new GridError('BAD_MODEL', `the inference engine does not support the architecture ${JSON.stringify(architecture.slice(0, 64))}`, {
    path: 'metadata.general.architecture',
    fix: 'update CorpGrid, or serve the file with a newer llama.cpp (`corpgrid agent --llama-server PATH --models FILE`) or another server (`corpgrid agent --upstream URL`)',
  });
}

async function parsePrefix<T>(
  file: ByteFile,
  length: number,
  parse: (source: ByteSource) => T,
  name?: string,
): Promise<{ value: T } | null> {
  const prefix = await readRange(file, 0, Math.min(length, file.size, GGUF_LIMITS.headerBytes));
  const read: ByteSource['read'] = (into, position) => {
    const piece = prefix.subarray(position, position + into.length);
    if (piece.length === 0) throw new NeedsMore();
    into.set(piece);
    return piece.length;
  };
  try {
    return { value: parse({ size: file.size, read }) };
  } catch (error) {
    if (error instanceof NeedsMore) return null;
    if (!(error instanceof BadGguf)) throw error;
    refuseLfsPointer(prefix, name ?? 'the file');
    throw refusal(error, name);
  }
}

function refusal(error: BadGguf, name = 'this'): GridError {
  return new GridError('BAD_MODEL', `${name} is not a GGUF file that CorpGrid would load: ${error.message}`, {
    path: error.where,
    fix: 'use a complete, unmodified model file in GGUF format',
    cause: error,
  });
}
