import type { FileWork } from '#contract/jobs/job-file.ts';
import { templatesOf } from '#contract/jobs/shard-command.ts';
import { ifPossible } from '#runtime/errors.ts';
import { path, readChunks, statIfExists } from '#runtime/files/file-platform.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { pathBelow } from './find-inputs.ts';
import { rowFilesOf } from './sources/row-files.ts';

/**
 * The steps of a pipeline share one folder as their default working directory. A file that only other steps use is left out of a step's
 * copy: the input of the first step is then not sent to all, and with `cache` an edited script does not run the steps before it again.
 *
 * A step uses what it declares, what its command names, and what those scripts name or import in turn. A file that no step is known to use
 * goes to all of them.
 */

/** What one step says about the files of the folder. Paths are relative to it. */
export interface StepFiles {
  /** The step declares this file, or names it exactly. */
  readonly uses: (file: string) => boolean;
  /** Also true if the step mentions the file's name, one of its folders, or a pattern that matches it. */
  readonly mayUse: (file: string) => boolean;
  /** Like `mayUse`, for a folder, or anything in it. */
  readonly mayEnter: (folder: string) => boolean;
}

/** Programs that read a file which their command does not name. */
const IMPLIED = new Map([
  ['make', ['Makefile', 'makefile', 'GNUmakefile']],
  ['npm', ['package.json']],
  ['just', ['justfile']],
  ['snakemake', ['Snakefile']],
]);
const MODULE_ENDINGS = ['.py', '/__init__.py', '/__main__.py', '.js', '.mjs', '.cjs', '.ts', '.R', '.rb', '.pm', '.jl', '.lua'];
const DATA = /\.(csv|tsv|txt|jsonl|md|log)$/i;
const IMPORT = /\b(import|require|require_relative|use|include|source|load)\b|\s-m\s/;
const MAX_SCRIPT_BYTES = 256 * 1024;
const MAX_SCRIPTS = 200;

/** The words that could be paths. A placeholder or a shell variable inside a word becomes `*`. */
function wordsOf(text: string): string[] {
  const marked = text.replaceAll(/\$?\{[\w ]*\}|\$\w+|%[sd]/g, '\0').match(/[\p{L}\p{N}_.*?/+@\0-]{1,255}/gu) ?? [];
  const words = marked.flatMap((word) => (/^[\0./]*$/.test(word) ? [] : word.replaceAll(/\0+/g, '*')));
  const quoted = Array.from(text.matchAll(/"([^"\n]{1,255})"|'([^'\n]{1,255})'/g), ([, double, single]) => double ?? single ?? '');
  return [...words, ...quoted].map((word) => word.replace(/^(\.\/)+/, '').replace(/\/+$/, ''));
}

/** The files that the imports of a script may mean. */
function modulesOf(text: string): string[] {
  const words = text.split('\n').flatMap((line) => (IMPORT.test(line) ? wordsOf(line) : []));
  const paths = words.map((word) => word.replaceAll(/(?<=\w)\./g, '/').replace(/^\.(?=\w)/, ''));
  return paths.flatMap((name) => MODULE_ENDINGS.map((ending) => name + ending));
}

function isFile(location: string): boolean {
  // The word may not be a valid path.
  return ifPossible(() => statIfExists(location)?.isFile() === true) ?? false;
}

/** Null if the file is large or binary. A file that cannot be read is reported when it is packed. */
async function textAt(location: string): Promise<string | null> {
  const decoder = new TextDecoder();
  let text = '';
  try {
    if ((statIfExists(location)?.size ?? 0) > MAX_SCRIPT_BYTES) return null;
    for await (const chunk of readChunks(location)) text += decoder.decode(chunk, { stream: true });
  } catch {
    return null;
  }
  return text.includes('\0') ? null : text;
}

function tableOf({ shards }: FileWork): string[] {
  return rowFilesOf(shards).map(({ name }) => name);
}

/** Patterns for the local files that the step's fields name. */
function declaredBy(step: FileWork): string[] {
  const { inputs = [], shards, from, stdin } = step;
  const each = 'each' in shards && from === undefined ? shards.each : [];
  const files = 'files' in shards ? shards.files.include.map((pattern) => `${shards.files.root}/${pattern}`) : [];
  return [...inputs, ...each, ...files, ...tableOf(step), ...(stdin === undefined ? [] : [stdin])];
}

/** The command, and the values that its placeholders can have. A table that is too large to search may name any file. */
async function commandOf(folder: string, step: FileWork): Promise<string[]> {
  const grid = 'grid' in step.shards ? Object.values(step.shards.grid).flat().map(String) : [];
  const tables = await Promise.all(tableOf(step).map(async (name) => (await textAt(path.resolve(folder, name))) ?? '*'));
  return [...templatesOf({ ...step, outputs: [] }), ...grid, ...tables];
}

export async function stepFilesOf(folder: string, step: FileWork): Promise<StepFiles> {
  const command = await commandOf(folder, step);
  const words = new Set<string>();
  const named = new Set<string>();
  const texts = [{ text: command.join(' '), base: folder, isCommand: true }];
  for (const { text, base, isCommand } of texts) {
    // In a script, a lone `*` is more often a multiplication than a pattern.
    const own = isCommand ? [...wordsOf(text), ...command] : wordsOf(text).filter((word) => /[\p{L}\p{N}]/u.test(word));
    for (const name of new Set([...own, ...modulesOf(text), ...own.flatMap((word) => IMPLIED.get(word) ?? [])])) {
      words.add(name);
      for (const location of new Set([path.resolve(folder, name), path.resolve(base, name)])) {
        const file = pathBelow(folder, location);
        if (file === null || named.has(file) || !isFile(location)) continue;
        named.add(file);
        const script = DATA.test(file) || texts.length === MAX_SCRIPTS ? null : await textAt(location);
        if (script !== null) texts.push({ text: script, base: path.dirname(location), isCommand: false });
      }
    }
  }
  const isDeclared = globMatcher(declaredBy(step));
  const matches = globMatcher([...words].filter((word) => /[*?]/.test(word) && !/\s/.test(word)));
  const uses = (file: string): boolean => named.has(file) || [file, ...parentsOf(file)].some(isDeclared);
  const isMentioned = (name: string): boolean => words.has(name) || matches(name);
  const mayUse = (file: string): boolean =>
    uses(file) || [file, ...parentsOf(file)].some((name) => isMentioned(name) || isMentioned(name.slice(name.lastIndexOf('/') + 1)));
  const entered = globMatcher([...words].flatMap((word) => (/\s/.test(word) ? [] : parentsOf(word))));
  return { uses, mayUse, mayEnter: (name) => mayUse(name) || entered(name) };
}

/** Returns a test of whether a file is left out of this step's default working directory. */
export function usedOnlyByOthers(step: StepFiles, all: Iterable<StepFiles>): (file: string) => boolean {
  const others = [...all].filter((each) => each !== step);
  return (file) => others.some(({ uses }) => uses(file)) && !step.mayUse(file);
}
