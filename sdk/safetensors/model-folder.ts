import { readFile, stat } from 'node:fs/promises';
import path from 'node:path';

import type { z } from 'zod';

import { sizeText } from '#contract/data/size-text.ts';
import { explainIssues } from '#contract/explain.ts';
import { GridError } from '#runtime/errors.ts';
import { refuseLfsPointer } from '#runtime/files/lfs-pointer.ts';

/** Reads the text files of a model folder in the layout of Hugging Face Transformers. */

/** Bounds the memory of a conversion. The largest tokenizer.json of the supported families has 17 MB. */
const MAX_TEXT_BYTES = 32 * 1024 ** 2;
/** Python writes these numbers into JSON files. The first alternative skips strings. */
const NOT_FINITE = /("[^"\\]*(?:\\.[^"\\]*)*")|-?Infinity|NaN/g;

export function damaged(file: string, why: string): GridError {
  return new GridError('BAD_MODEL', why, { path: file, fix: 'download the model’s folder again, completely' });
}

/** For what the engine would compute wrongly, whichever converter wrote the file. */
export function unsupported(file: string, why: string, fix = 'pull a GGUF version of the model, if there is one'): GridError {
  return new GridError('BAD_MODEL', why, { path: file, fix });
}

/** The model is of a kind that only llama.cpp's converter may know. */
export class UnknownKind extends Error {}

/** The size of a file, or null if there is none. */
export async function sizeOf(folder: string, name: string): Promise<number | null> {
  const stats = await stat(path.join(folder, name)).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return null;
    throw error;
  });
  return stats?.isFile() === true ? stats.size : null;
}

/** A file in UTF-8, or in UTF-16 with a byte order mark as Windows PowerShell writes it. Null if there is none. */
export async function readText(folder: string, name: string): Promise<string | null> {
  const size = await sizeOf(folder, name);
  if (size === null) return null;
  if (size > MAX_TEXT_BYTES) throw unsupported(name, `the file is larger than ${sizeText(MAX_TEXT_BYTES)}`);
  const bytes = await readFile(path.join(folder, name));
  refuseLfsPointer(bytes, name);
  const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[bytes.toString('hex', 0, 2)] ?? 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new GridError('BAD_MODEL', `the file is not valid ${encoding.toUpperCase()}`, { path: name, fix: 'save it as UTF-8' });
  }
}

/** Null if there is no such file. @throws GridError BAD_MODEL that names the file and the field */
export async function readJson<T>(folder: string, name: string, schema: z.ZodType<T>): Promise<T | null> {
  const text = await readText(folder, name);
  return text === null ? null : checked(name, schema, parseJson(name, text));
}

export function checked<T>(name: string, schema: z.ZodType<T>, value: unknown): T {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const { path: field, message } = explainIssues(parsed.error);
  throw damaged(name, field === '' ? message : `${field}: ${message}`);
}

export function parseJson(name: string, text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    try {
      return JSON.parse(text.replaceAll(NOT_FINITE, (_, string: string | undefined) => string ?? 'null'));
    } catch {
      throw damaged(name, text.trim() === '' ? 'the file is empty' : `invalid JSON: ${(error as Error).message.replaceAll(/\s+/g, ' ')}`);
    }
  }
}
