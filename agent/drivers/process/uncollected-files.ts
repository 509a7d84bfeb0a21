import { type Dirent, lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { setImmediate as yieldToLoop } from 'node:timers/promises';

import { hasTime, type Observed, type WorkEntry } from '#agent/sandbox/process-tree.ts';
import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import { type Capture, captureIn, OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { shellWord } from '#contract/jobs/command-text.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { isEmptyFileSet } from '#runtime/files/file-set.ts';
import { escapeGlob, globMatcher, literalOf } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { PreparedProcess } from '../driver.ts';
import { type ByProductTest, byProductTest, COMPILED } from './by-products.ts';
import { leadsToUser, outerWrites } from './outer-writes.ts';
import { resultsInTmp } from './results-in-tmp.ts';
import type { BorrowedSandbox } from './sandbox-pool.ts';

/** Finds what a successful command did to its files that the user does not get back. */

/** The names of caches that tools keep for their own next run. They cause no warning. */
const CACHE =
  /^(__pycache__|node_modules|CMakeFiles|.*\.(pyc|egg-info|\w+-shm)|\.(\w*_?cache|venv|tox|nox|hypothesis|ipynb_checkpoints|snakemake|gradle|npm|Rhistory|ninja_(log|deps)|corpgrid-.*))$/;
/** Git rewrites its index for files that have new inodes, also in `git status`. */
const isCache = (name: string, part: string): boolean => CACHE.test(part) || name === '.git/index';
const MAX_FOUND_FILES = 1000;
const MAX_NAMED_FILES = 5;
/** The agent's other work runs after this many entries. */
const ENTRIES_PER_YIELD = 512;

interface Ended {
  /** The last bytes of the command's stdout and stderr. */
  readonly stdout: string;
  readonly stderr: string;
  /** The attempt's result file. If the job declares outputs, it is the file set with these outputs. */
  readonly outputPath: string;
  readonly observed: readonly Observed[];
}

export async function findUncollected(borrowed: BorrowedSandbox, process: PreparedProcess, ended: Ended): Promise<ShardWarning[]> {
  const hasResult = process.collect === undefined ? ended.stdout !== '' : !isEmptyFileSet(lstatSync(ended.outputPath));
  const areByProducts = hasResult ? byProductTest(ended.observed, borrowed.tree) : () => false;
  const capture = captureIn(process.env);
  return [
    ...(await workdirWarnings(borrowed, process, areByProducts)),
    ...tmpWarnings(borrowed, process, ended, hasResult),
    ...(capture === undefined ? [] : await outerWarnings(borrowed, process, capture)),
  ];
}

/** In a captured job, a folder of inputs may be a link. The inputs are then where it leads. */
function isBelowLink({ own }: BorrowedSandbox, name: string): boolean {
  return parentsOf(name).some((parent) => own.entries.get(parent)?.kind === 'link');
}

async function outerWarnings(borrowed: BorrowedSandbox, { outputs = [] }: PreparedProcess, capture: Capture): Promise<ShardWarning[]> {
  const { tree, captured, shared } = borrowed;
  const { outside } = tree.files();
  let movedByName: Map<string, WorkEntry[]> | undefined;
  function isInput(location: string, mtimeMs: number): boolean {
    const original = captured?.plan.entries.get(location.slice(1));
    if (original !== undefined && hasTime(mtimeMs, original.time)) return true;
    movedByName ??= Map.groupBy(
      [...shared.entries.values()].filter((entry) => isBelowLink(borrowed, entry.path)),
      (entry) => path.posix.basename(entry.path),
    );
    return movedByName.get(path.posix.basename(location))?.some(({ time }) => hasTime(mtimeMs, time)) === true;
  }
  const names = outside && captured ? await outerWrites(outside, isInput, capture, outputs) : [];
  const patterns = new Set(names.map((name) => `${escapeGlob(path.posix.dirname(name))}/*${escapeGlob(path.posix.extname(name))}`));
  const flags = [...patterns].slice(0, MAX_NAMED_FILES).map((pattern) => `--output ${shellWord(pattern)}`);
  const text = `the command wrote ${listOf(names)} outside the working directory, where a shard’s files are discarded. Add ${flags.join(' ')}`;
  return names.length === 0 ? [] : [{ code: 'outside', text }];
}

function tmpWarnings(
  { tree, captured }: BorrowedSandbox,
  { argv = [], env, outputs = [] }: PreparedProcess,
  { stdout, stderr, observed }: Ended,
  hasResult: boolean,
): ShardWarning[] {
  const unread = observed.flatMap(({ kind, subject }) => (kind === 'unread' ? subject : []));
  const capture = captureIn(env);
  // In a captured job, /tmp may also have the user's folders, unchanged copies, and outputs.
  const isOfCapture = (name: string): boolean =>
    capture !== undefined &&
    (leadsToUser(capture, name.split('/', 3).join('/')) ||
      (capture.hasOuterOutputs === true && declaredBy(outputs)(OUTER_OUTPUTS + name)) ||
      hasTime(
        ifPossible(() => lstatSync(`${tree.files().outside}${name}`).mtimeMs) ?? NaN,
        captured?.plan.entries.get(name.slice(1))?.time,
      ));
  const found = resultsInTmp(tree.files().tmp, { argv, printed: stdout + stderr, hasResult, unread });
  const left = found.map((name) => `/tmp/${name}`).filter((name) => !isOfCapture(name));
  const text = `the command wrote ${listOf(left)}, but /tmp is discarded. Write to the working directory, and name the file with --output`;
  return left.length === 0 ? [] : [{ code: 'temporary', text }];
}

/** The search follows no link, because a warning would then tell the job which files exist outside its sandbox. */
async function workdirWarnings(borrowed: BorrowedSandbox, process: PreparedProcess, areByProducts: ByProductTest): Promise<ShardWarning[]> {
  const { tree, shared, own } = borrowed;
  const { outputs = [], env } = process;
  const { workdir, changes } = tree.files();
  const isDeclared = globMatcher(outputs);
  const written: string[] = [];
  const byProducts: string[] = [];
  const present = new Set<string>();
  /** The input folders of an overlay mount in which the command changed nothing. */
  const untouched = new Set<string>();
  let visited = 0;
  /** Compiled files count for little, so that a result among them is found. */
  let weight = 0;

  function isWritten(name: string, entry: Dirent): boolean {
    const planned = own.entries.get(name) ?? shared.entries.get(name);
    if (planned === undefined || planned.kind === 'folder') return entry.isFile() || entry.isSymbolicLink();
    present.add(name);
    if (planned.kind === 'link') return entry.isFile();
    return !hasTime(ifPossible(() => lstatSync(path.join(workdir, name)))?.mtimeMs ?? NaN, planned.time);
  }

  async function visit(prefix: string): Promise<void> {
    const changed = changes === undefined ? undefined : new Set(ifPossible(() => readdirSync(path.join(changes, prefix))));
    if (changed?.size === 0 && prefix === '') return void untouched.add('');
    for (const entry of ifPossible(() => readdirSync(path.join(workdir, prefix), { withFileTypes: true })) ?? []) {
      const name = prefix + entry.name;
      if (weight >= MAX_FOUND_FILES) return;
      if ((visited += 1) % ENTRIES_PER_YIELD === 0) await yieldToLoop();
      if (isCache(name, entry.name) || isDeclared(name)) continue;
      const earlier = written.length;
      if (changed?.has(entry.name) === false) (entry.isDirectory() ? untouched : present).add(name);
      else if (entry.isDirectory()) await visit(`${name}/`);
      else if (isWritten(name, entry)) {
        written.push(name);
        weight += COMPILED.test(name) ? 0.02 : 1;
      }
      if (prefix === '' && written.length > earlier && weight < MAX_FOUND_FILES && areByProducts(name, written.slice(earlier))) {
        written.length = earlier;
        byProducts.push(name);
      }
    }
  }

  if (!outputs.some((pattern) => literalOf(pattern) === '')) await visit('');
  const text = `the files of the build or tests (${listOf(byProducts.sort())}) were not collected; --output gets them`;
  const found: ShardWarning[] = byProducts.length === 0 ? [] : [{ code: 'by-products', text }];
  if (written.length > 0) found.push(uncollectedWarning(written.sort(), env['CORPGRID_SHARDS'] === '1'));
  if (found.length > 0) return found;
  // With declared outputs, deleting an input is only an intermediate step.
  if (outputs.length > 0 || untouched.has('')) return [];
  const isGone = ({ kind, path: name }: WorkEntry): boolean =>
    kind !== 'folder' &&
    !present.has(name) &&
    !isBelowLink(borrowed, name) &&
    !parentsOf(name).some((parent) => untouched.has(parent)) &&
    !name.split('/').some((part) => isCache(name, part));
  const deleted = [...new Set([...shared.entries.values(), ...own.entries.values()].filter(isGone).map((entry) => entry.path))];
  return deleted.length === 0 ? [] : [{ code: 'deleted', text: `the command deleted its copy of ${listOf(deleted)}; your own files stay` }];
}

function listOf(names: readonly string[]): string {
  const more =
    names.length >= MAX_FOUND_FILES
      ? ' and many more'
      : names.length > MAX_NAMED_FILES
        ? ` and ${names.length - MAX_NAMED_FILES} more`
        : '';
  return (
    names
      .slice(0, MAX_NAMED_FILES)
      .map((name) => shellWord(name.slice(0, 150)))
      .join(', ') + more
  );
}

/**
 * The warning about files that no output pattern matches, with patterns to add. A path without wildcards fails each shard that does not
 * write it, so only a job of one shard is given such paths.
 */
function uncollectedWarning(names: readonly string[], isOnlyShard: boolean): ShardWarning {
  function patternOf(name: string): string {
    const [first = '', ...below] = name.split('/');
    if (isOnlyShard && (below.length > 0 || names.length <= MAX_NAMED_FILES)) return escapeGlob(first);
    const parts = name.split('/').map((part) => (part.startsWith('.') ? '.*' : '*'));
    return parts.join('/') + escapeGlob(path.posix.extname(name));
  }
  const patterns = [...new Set(names.map(patternOf))];
  const outputs = patterns.length > MAX_NAMED_FILES ? ['.'] : patterns;
  const flags = outputs.map((pattern) => `--output ${shellWord(pattern)}`).join(' ');
  const [verb, object] = names.length === 1 ? ['was', 'it'] : ['were', 'them'];
  const text = `the command wrote ${listOf(names)}, which ${verb} not collected. To get ${object}, add ${flags} (\`outputs\` in a job file)`;
  return { code: 'uncollected', text, outputs };
}
