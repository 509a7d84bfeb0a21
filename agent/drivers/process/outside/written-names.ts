import { lstatSync } from 'node:fs';
import path from 'node:path';

import type { Observed, WorkEntry } from '#agent/sandbox/process-tree.ts';
import { CAPTURE_VARIABLE } from '#contract/environments/capture.ts';
import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { readSmallFile, SMALL_FILE_BYTES } from '#runtime/files/small-files.ts';

import type { PreparedProcess } from '../../driver.ts';
import type { BorrowedSandbox } from '../sandbox-pool.ts';
import type { Leftover } from './leftovers.ts';

/** Tells the names that a user has chosen or was told from those that a program keeps to itself. */

const MAX_SEARCHED_BYTES = 16 * MIB;

export interface Ended {
  /** The last bytes of the command's stdout and stderr. */
  readonly stdout: string;
  readonly stderr: string;
  readonly observed: readonly Observed[];
}

export function fileOf(entry: WorkEntry | undefined): { readonly location: string; readonly size: number }[] {
  if (entry?.kind !== 'file') return [];
  const location = path.join(entry.layer, entry.source ?? entry.path);
  return ifPossible(() => [{ location, size: lstatSync(location).size }]) ?? [];
}

/** The command with the values of its variables. In a script, a placeholder has become one. */
export function commandText({ tree }: BorrowedSandbox, { argv = [], env }: PreparedProcess): string {
  const values = new Map(Object.entries({ ...tree.environment, ...env }));
  const text = argv.join(' ').replaceAll(/["']/g, '').replaceAll('~/', '$HOME/');
  return text.replaceAll(/\$\w+|\$\{\w+(:-[^}]*)?\}/g, (variable) => values.get(/\w+/.exec(variable)?.[0] ?? '') ?? variable);
}

/** The words of the command, its variables, its output, and the sources and settings that it has used. Each keeps a slash or quote before it. */
async function wordsOf(borrowed: BorrowedSandbox, process: PreparedProcess, { stdout, stderr, observed }: Ended): Promise<Set<string>> {
  const { tree, own, shared, captured } = borrowed;
  const variables = [...(captured?.view.variables ?? []), ...Object.entries(process.env ?? {})];
  const values = variables.flatMap(([name, value]) => (name.endsWith('PATH') || name === CAPTURE_VARIABLE ? [] : value));
  const texts = [...(process.argv ?? []), commandText(borrowed, process), stdout, stderr, ...values];
  const files = observed.flatMap(({ kind, subject }) => {
    if (kind !== 'source' && kind !== 'text') return [];
    const name = path.relative(tree.environment['PWD'] ?? '', subject);
    const entry = own.entries.get(name) ?? shared.entries.get(name) ?? captured?.plan.entries.get(subject.slice(1));
    return fileOf(entry).filter(({ size }) => kind === 'source' || size <= SMALL_FILE_BYTES);
  });
  let room = MAX_SEARCHED_BYTES;
  for (const { location, size } of files.sort((a, b) => a.size - b.size))
    if ((room -= size) >= 0) texts.push(new TextDecoder().decode(await readSmallFile(location, size)));
  return new Set(texts.join('\n').match(/[/"']?[\p{L}\p{N}_.-]+/gu));
}

/** Without a dot, a bare word may as well be a program or a module. */
function hasName(words: ReadonlySet<string>, name: string): boolean {
  return ['/', '"', "'", ...(name.includes('.') ? [''] : [])].some((mark) => words.has(mark + name) || words.has(`${mark}${name}.`));
}

export class WrittenNames {
  readonly #words: () => Promise<ReadonlySet<string>>;

  constructor(borrowed: BorrowedSandbox, process: PreparedProcess, ended: Ended) {
    let words: Promise<ReadonlySet<string>> | undefined;
    this.#words = () => (words ??= wordsOf(borrowed, process, ended));
  }

  async has(name: string): Promise<boolean> {
    return hasName(await this.#words(), name);
  }

  /** Whether a leftover is not a program's own file. */
  async isNamed({ seenAs, top, isDoubtful }: Leftover): Promise<boolean> {
    return (
      !isDoubtful ||
      (await this.has(path.posix.basename(top))) ||
      (path.posix.extname(seenAs) !== '' && (await this.has(path.posix.basename(seenAs))))
    );
  }
}
