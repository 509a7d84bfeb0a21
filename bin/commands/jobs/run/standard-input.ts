import { fstatSync, statSync } from 'node:fs';

import { note } from '#bin/terminal/print.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';

let isRead = false;

/** Opens the standard input of this process for a job. */
export function standardInput(): AsyncIterable<Uint8Array> {
  if (isRead) throw new GridError('BAD_SPEC', 'only one job of a file can read the standard input', { path: 'stdin', fix: 'name a file' });
  isRead = true;
  if (process.stdin.isTTY) note(`reading the standard input; end it with ${process.platform === 'win32' ? 'Ctrl-Z' : 'Ctrl-D'}`);
  return process.stdin;
}

/**
 * Warns of a pipe or a file that the command will not get. It reads nothing, because the data may belong to a `while read` loop around this
 * command. A socket gets no warning: programs give one to a child whether or not they have anything to send.
 */
export function warnOfUnreadInput({ stdin, csv, jsonl }: JobFlags): void {
  const input = ifPossible(() => fstatSync(0));
  if (stdin === true || input === undefined || !(input.isFIFO() || (input.isFile() && input.size > 0))) return;
  const rows = ifPossible(() => statSync(csv ?? jsonl ?? ''));
  if (rows?.ino === input.ino && rows.dev === input.dev) return;
  const advice = jsonl === undefined ? 'Give --stdin to send it, or add' : 'Add';
  note(
    `warning: the standard input is a ${input.isFIFO() ? 'pipe' : 'file'}, and the command does not get it. ${advice} < /dev/null to silence this`,
  );
}
