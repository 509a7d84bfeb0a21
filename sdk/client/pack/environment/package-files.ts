import type { z } from 'zod';

import { explainIssues } from '#contract/explain.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { existsSync, path, statSync } from '#runtime/files/file-platform.ts';

import type { Packing } from '../packing.ts';
import { readBounded } from '../read-bounded.ts';
import { readLines, type TextSource } from '../read-lines.ts';

const MAX_FILE_BYTES = 16 * MIB;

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

  async source(name: string): Promise<TextSource> {
    const location = path.resolve(this.#packing.folder, name);
    try {
      statSync(location);
    } catch (cause) {
      throw this.#packing.unreadable(name, this.#field, cause);
    }
    return { name, bytes: [await readBounded(location, MAX_FILE_BYTES, 'the file')], warn: (text) => this.warn(text) };
  }

  async lines(name: string, { isQuiet = false } = {}): Promise<string[]> {
    const source = await this.source(name);
    let all: string[] = [];
    for await (const lines of readLines(isQuiet ? { ...source, warn: () => undefined } : source)) all = all.concat(lines);
    return all;
  }

  async json(name: string): Promise<unknown> {
    const text = (await this.lines(name)).join('\n');
    try {
      return JSON.parse(text) as unknown;
    } catch (cause) {
      throw new GridError('BAD_SPEC', `${name} is not valid JSON: ${(cause as Error).message}`, { cause, fix: 'generate the file again' });
    }
  }
}

/** The path of a file that the file `from` names. */
export function besides(from: string, name: string): string {
  return path.isAbsolute(name) ? name : path.join(path.dirname(from), name);
}

const SEE = 'docs/environments.md describes what is supported';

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
