import type { FileWork } from '#contract/jobs/job-file.ts';
import { templatesOf } from '#contract/jobs/shard-command.ts';
import { path, readChunks, statIfExists } from '#runtime/files/file-platform.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { pathBelow } from './find-inputs.ts';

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
  /** Also true if it has the file's name, one of its folders, or a pattern that matches it. */
  readonly mayUse: (file: string) => boolean;
}

/** Programs that read a file which their command does not name. */
const IMPLIED: Readonly<Record<string, readonly string[]>> = {
  make: ['Makefile', 'makefile', 'GNUmakefile'],
  npm: ['package.json'],
  just: ['justfile'],
  snakemake: ['Snakefile'],
};
const MODULE_ENDINGS = ['.py', '/__init__.py', '/__main__.py', '.js', '.mjs', '.cjs', '.ts', '.R', '.rb', '.pm', '.jl', '.lua'];
const DATA = /\.(csv|tsv|txt|jsonl|md|log)$/i;
const IMPORT = /\b(import|require|require_relative|use|include|source|load)\b|\s-m\s/;
const MAX_SCRIPT_BYTES = 256 * 1024;
const MAX_SCRIPTS = 200;

/** The words that could be paths. A placeholder or a shell variable becomes `*`. */
function wordsOf(text: string): string[] {
  const words = text.replaceAll(/\$?\{[\w ]*\}|\$\w+|%[sd]/g, '*').match(/[\p{L}\p{N}_.*?/+@-]{1,255}/gu) ?? [];
  const quoted = Array.from(text.matchAll(/"([^"\n]{1,255})"|'([^'\n]{1,255})'/g), ([, double, single]) => double ?? single ?? '');
  return [...words, ...quoted].map((word) => word.replace(/^(\.\/)+/, '').replace(/\/+$/, ''));
}

function isFile(location: string): boolean {
  try {
    return statIfExists(location)?.isFile() === true;
  } catch {
    // The word is no valid path.
    return false;
  }
}

async function scriptAt(location: string): Promise<string> {
  if (DATA.test(location) || (statIfExists(location)?.size ?? 0) > MAX_SCRIPT_BYTES) return '';
  const decoder = new TextDecoder();
  let text = '';
  for await (const chunk of readChunks(location)) text += decoder.decode(chunk, { stream: true });
  return text.includes('\0') ? '' : text;
}

/** Patterns for the local files that the step's fields name. */
function declaredBy({ inputs = [], shards, from, stdin }: FileWork): string[] {
  const each = 'each' in shards && from === undefined ? shards.each : [];
  const table = 'csv' in shards ? [shards.csv] : 'jsonl' in shards ? [shards.jsonl] : [];
  return [...inputs, ...each, ...table, ...(stdin === undefined ? [] : [stdin])];
}

export async function stepFilesOf(folder: string, step: FileWork): Promise<StepFiles> {
  const command = templatesOf({ ...step, outputs: [] });
  const words = new Set(command);
  const named = new Set<string>();
  const texts = [{ text: command.join(' '), base: folder }];
  for (const { text, base } of texts) {
    const imported = text.split('\n').flatMap((line) => (IMPORT.test(line) ? wordsOf(line) : []));
    const modules = imported.flatMap((word) =>
      MODULE_ENDINGS.map((ending) => word.replaceAll(/(?<=\w)\./g, '/').replace(/^\.(?=\w)/, '') + ending),
    );
    const own = [...wordsOf(text), ...(base === folder ? command : [])];
    // In a script, a lone `*` is more often a product than a pattern.
    for (const word of [...own, ...modules]) if (text === texts[0]?.text || /[\p{L}\p{N}]/u.test(word)) words.add(word);
    for (const name of new Set([
      ...own,
      ...modules,
      ...own.flatMap((word) => (Object.hasOwn(IMPLIED, word) ? (IMPLIED[word] ?? []) : [])),
    ])) {
      for (const location of new Set([path.resolve(folder, name), path.resolve(base, name)])) {
        const file = pathBelow(folder, location);
        if (file === null || named.has(file) || !isFile(location)) continue;
        named.add(file);
        // A file that cannot be read is reported when it is packed.
        if (texts.length < MAX_SCRIPTS) texts.push({ text: await scriptAt(location).catch(() => ''), base: path.dirname(location) });
      }
    }
  }
  const isDeclared = globMatcher(declaredBy(step));
  const matches = globMatcher([...words].filter((word) => /[*?]/.test(word) && !/\s/.test(word)));
  const uses = (file: string): boolean => named.has(file) || [file, ...parentsOf(file)].some(isDeclared);
  const isMentioned = (name: string): boolean => words.has(name) || matches(name);
  const mayUse = (file: string): boolean =>
    uses(file) || [file, ...parentsOf(file)].some((name) => isMentioned(name) || isMentioned(name.slice(name.lastIndexOf('/') + 1)));
  return { uses, mayUse };
}

/** Returns a test of whether a file is left out of this step's default working directory. */
export function usedOnlyByOthers(step: StepFiles, all: Iterable<StepFiles>): (file: string) => boolean {
  const others = [...all].filter((each) => each !== step);
  return (file) => others.some(({ uses }) => uses(file)) && !step.mayUse(file);
}
