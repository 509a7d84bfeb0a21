import { lstatSync } from 'node:fs';
import path from 'node:path';

import { hasTime, type Observed, type WorkEntry } from '#agent/sandbox/process-tree.ts';
import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import { type Capture, captureIn, OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { shellWord } from '#contract/jobs/command-text.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { escapeGlob } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { PreparedProcess } from '../driver.ts';
import { leadsToUser, outerWrites } from './outer-writes.ts';
import { resultsInTmp } from './results-in-tmp.ts';
import type { BorrowedSandbox } from './sandbox-pool.ts';

/** Warns of the results that a successful command has left outside its working directory. */

const MAX_FOUND_FILES = 1000;
const MAX_NAMED_FILES = 5;

interface Ended {
  /** The last bytes of the command's stdout and stderr. */
  readonly stdout: string;
  readonly stderr: string;
  /** The user gets any text or file from the command. */
  readonly hasResult: boolean;
  readonly observed: readonly Observed[];
}

export async function outsideWarnings(borrowed: BorrowedSandbox, process: PreparedProcess, ended: Ended): Promise<ShardWarning[]> {
  const capture = captureIn(process.env);
  return [...tmpWarnings(borrowed, process, ended), ...(capture === undefined ? [] : await outerWarnings(borrowed, process, capture))];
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
  { stdout, stderr, observed, hasResult }: Ended,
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
  const text = `the command wrote ${listOf(left)}, but /tmp is discarded. Write to the working directory`;
  return left.length === 0 ? [] : [{ code: 'temporary', text }];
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
