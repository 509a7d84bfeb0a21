import type { z } from 'zod';

import { explainIssues } from '#contract/explain.ts';
import { isTooDeep, MAX_JSON_DEPTH } from '#contract/json-depth.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { existsSync, path, statSync } from '#runtime/files/file-platform.ts';
import { refuseUrl } from '#runtime/files/local-path.ts';

import type { Packing } from '../packing.ts';
import { readBounded } from '../read-bounded.ts';
import { readLines, type TextSource } from '../read-lines.ts';

export const MAX_PACKAGE_FILE_BYTES = 16 * MIB;

/** Reads the files that one field of `environment` names. Their paths are relative to the job's folder. */
export class PackageFiles {
  readonly #packing: Packing;
  readonly #field: string;

  constructor(packing: Packing, field: string) {
    this.#packing = packing;
    this.#field = field;
  }

  warn(text: string): void {
    this.#packing.warnings.push(text);
  }

  exists(name: string): boolean {
    return existsSync(path.resolve(this.#packing.folder, name));
  }

  async source(name: string): Promise<TextSource & { readonly bytes: readonly [Uint8Array] }> {
    refuseUrl(name, this.#field);
    const location = path.resolve(this.#packing.folder, name);
    try {
      statSync(location);
    } catch (cause) {
      throw this.#packing.unreadable(name, this.#field, cause);
    }
    this.#packing.packageFiles.add(name);
    return { name, bytes: [await readBounded(location, MAX_PACKAGE_FILE_BYTES, 'the file')] };
  }

  async lines(name: string): Promise<string[]> {
    const source = await this.source(name);
    let all: string[] = [];
    for await (const lines of readLines(source)) all = all.concat(lines);
    return all;
  }

  /** Python reads scripts in more encodings than `lines` does, and their header is ASCII. A binary file, such as a ZIP archive, has no lines. */
  async scriptLines(name: string): Promise<string[]> {
    try {
      return await this.lines(name);
    } catch {
      const [bytes] = (await this.source(name)).bytes;
      return bytes.includes(0) ? [] : new TextDecoder().decode(bytes).split(/\r\n?|\n/);
    }
  }

  async json(name: string): Promise<unknown> {
    const text = (await this.lines(name)).join('\n');
    // A shell creates the file of a redirection even if the command fails.
    if (text.trim() === '') throw new GridError('BAD_SPEC', `${name} is empty`, { fix: 'generate the file again' });
    let value: unknown;
    try {
      value = JSON.parse(text);
    } catch (cause) {
      const problem = (cause as Error).message.replaceAll(/\s+/g, ' ');
      const fix = 'correct the file (JSON allows no comments or trailing commas), or generate it again if it is a lock file';
      throw new GridError('BAD_SPEC', `${name} is not valid JSON: ${problem}`, { cause, fix });
    }
    if (!isTooDeep(value)) return value;
    throw new GridError('BAD_SPEC', `${name} is nested deeper than the limit of ${MAX_JSON_DEPTH} levels`, { fix: 'flatten it' });
  }
}

/** The path of a file that the file `from` names. */
export function besides(from: string, name: string): string {
  return path.isAbsolute(name) ? name : path.join(path.dirname(from), name);
}

const SEE = 'docs/jobs/environments.md describes what is supported';

/** @param where what the value is, such as `line 3 of requirements.txt` */
export function parsed<T>(schema: z.ZodType<T>, value: unknown, where: string): T {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const { path: field, message } = explainIssues(result.error);
  throw new GridError('BAD_SPEC', `${where}${field === '' ? '' : `, ${field}`}: ${message}`, { fix: SEE });
}

/** For messages. A URL may contain a password. */
export function quoted(text: string): string {
  return JSON.stringify(text.replaceAll(/\/\/[^/@\s]*@/g, '//…@').slice(0, 100));
}

/** A misspelt or misplaced field would otherwise leave packages out without a word. */
export function warnOfUnknown(value: unknown, known: readonly string[], where: string, warn: (text: string) => void): void {
  for (const field of Object.keys(value ?? {}).filter((name) => !known.includes(name))) {
    warn(`${where}: the field ${quoted(field)} is ignored; the known ones are ${known.join(', ')}`);
  }
}
