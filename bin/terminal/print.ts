import { constants } from 'node:os';

import { escaped, inert } from '#contract/inert-text.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { isOutOfSpace } from '#runtime/os/disk-space.ts';

import { withCliName } from './cli-name.ts';

/** The output of commands: results go to stdout, and everything else to stderr. */

export const EXIT = { done: 0, failed: 1, usage: 2, unreachable: 3, interrupted: 130 } as const;

const UNREACHABLE = new Set(['UNREACHABLE', 'DATABASE', 'ASK_TIMEOUT']);
const FAILED = new Set(['INTERNAL', 'MODEL_FAILED', 'WORKER_FAILED', 'BUSY', 'CONFLICT', 'STORAGE_QUOTA']);

/** A system error about a path that the user gave. It is not an internal error, and its message names the path. */
function isAboutFile(error: unknown): error is Error {
  return error instanceof Error && 'syscall' in error && 'path' in error;
}

/** The exit code for a failure: 2 for bad input, 3 for an unreachable grid, 128 plus its number for a signal, and otherwise 1. */
export function exitCodeOf(error: unknown): number {
  if (!Refusal.is(error)) return isAboutFile(error) ? EXIT.usage : EXIT.failed;
  if (UNREACHABLE.has(error.code)) return EXIT.unreachable;
  if (error.code in constants.signals) return 128 + constants.signals[error.code as NodeJS.Signals];
  return FAILED.has(error.code) ? EXIT.failed : EXIT.usage;
}

/** @param fix replaces the error's own */
export function printError(error: unknown, fix?: string): void {
  if (!Refusal.is(error) && error instanceof Error && isOutOfSpace(error)) {
    process.stderr.write(shown(`corpgrid: disk full: ${error.message}\n  fix: free space there, or choose a path on another disk\n`));
    return;
  }
  if (isAboutFile(error)) {
    process.stderr.write(shown(`corpgrid: ${error.message}\n  fix: ${fix ?? 'choose another path, or make this one accessible'}\n`));
    return;
  }
  if (!Refusal.is(error)) {
    process.stderr.write(`corpgrid: ${shown(error instanceof Error ? (error.stack ?? error.message) : String(error))}\n`);
    return;
  }
  const where = error.path === undefined ? '' : `${error.path}: `;
  process.stderr.write(shown(`corpgrid: ${where}${error.message}\n`));
  const advice = fix ?? error.fix;
  if (advice !== undefined) process.stderr.write(shown(`  fix: ${withCliName(advice)}\n`));
}

/** For a result such as a model's reply: it cannot control the terminal, and keeps the directional marks that its language may need. */
export function withoutControls(text: string): string {
  return text.replaceAll(/[^\P{Cc}\n\t]/gu, '\ufffd');
}

/** Names and reasons come from untrusted machines and users, so they must not be able to control the reader's terminal or hide text. */
export function shown(text: string): string {
  return inert(withoutControls(text));
}

/** A name with a line break could forge a row of a table. */
export function onOneLine(text: string): string {
  return inert(text.replaceAll(/\p{Cc}+/gu, ' '));
}

export const timeText = (at: number): string => `${new Date(at).toISOString().slice(0, 19)}Z`;

export function print(text: string): void {
  process.stdout.write(`${shown(text)}\n`);
}

/** A line for the user that is not part of the command's result. */
export function note(text: string): void {
  process.stderr.write(`${shown(text)}\n`);
}

/** One JSON document, and nothing else on stdout. */
export function printJson(value: unknown): void {
  // JSON does not escape these control characters, and terminals interpret some of them.
  const text = inert(JSON.stringify(value, null, 2)).replaceAll(/[\x7f-\x9f]/g, escaped);
  process.stdout.write(`${text}\n`);
}

/** Prints the result of a command: as one document with `--json`, and otherwise as a line, or through a function that prints it. */
export function printResult<T>({ json }: { readonly json?: boolean }, result: T, text: string | ((result: T) => void)): void {
  if (json) printJson(result);
  else if (typeof text === 'string') print(text);
  else text(result);
}

type Cell = string | number | null | undefined;

/** A table with a row for each item. `columns` maps each heading to the function that gives its cell. */
export function printColumns<T>(items: readonly T[], columns: Readonly<Record<string, (item: T, index: number) => Cell>>): void {
  const rows = items.map((item, index) => Object.values(columns).map((cell) => cell(item, index)));
  printTable(Object.keys(columns), rows);
}

/** A table with columns as wide as they need to be. Unknown values are a dash. */
export function printTable(columns: readonly string[], rows: readonly (readonly Cell[])[]): void {
  const cells = rows.map((row) =>
    row.map((value) => (value === null || value === undefined || value === '' ? '–' : onOneLine(String(value)))),
  );
  const widths = columns.map((name, i) => Math.max(name.length, ...cells.map((row) => row[i]?.length ?? 0)));
  const line = (values: readonly string[]): string =>
    values
      .map((value, i) => value.padEnd(widths[i] ?? 0))
      .join('  ')
      .trimEnd();
  print(line(columns));
  for (const row of cells) print(line(row));
}
