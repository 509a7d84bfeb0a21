import { constants } from 'node:os';
import { getSystemErrorName } from 'node:util';

import type { LogStream } from '#contract/agent/attempt-report.ts';

import type { CommandChecks, CommandExit, WorkEntry, WorkFile } from '../process-tree.ts';

/**
 * The protocol between the agent and supervisor.pl, on the supervisor's stdin and stdout.
 *
 * A message to the supervisor is a 32-bit length and NUL-separated fields, of which the first names it: `setup` once, then `run` for each
 * command, and `stop`, `continue`, `signal`, `drain`, `peek` and `kill` while one runs. A report is a letter, a 32-bit length and its bytes.
 * `enter` starts a command beside the running one; its id comes first in the messages and reports of entered-process.ts.
 */

type Field = string | number;

export function encodeMessage(fields: readonly Field[]): Buffer {
  const bytes = Buffer.from(`0000${fields.join('\0')}`);
  bytes.writeUInt32BE(bytes.length - 4);
  return bytes;
}

export function listOf(fields: readonly Field[]): Field[] {
  return [fields.length, ...fields];
}

/** The arguments of `start_checks` in checks.pl. */
export function checkFields(checks: CommandChecks | undefined): Field[] {
  if (checks === undefined) return [];
  const { system, home, project, ownPath, attributes, changeTimes, hasUnsentInput, inputType, inputBytes, hasTerminal } = checks;
  const input = [Number(hasUnsentInput), inputType, inputBytes, Number(hasTerminal)];
  return [system, home, project, ownPath, ...listOf(attributes.flat()), ...listOf(changeTimes.flat()), ...input];
}

/** `sourceOf` returns where the supervisor finds a file. */
export function entryFields(entries: readonly WorkEntry[], sourceOf: (file: WorkFile) => string): Field[] {
  return entries.flatMap((entry) => {
    if (entry.kind === 'link') return ['link', entry.path, entry.target, entry.time ?? ''];
    if (entry.kind === 'folder') return [entry.kind, entry.path, entry.mode, entry.time ?? ''];
    return [entry.mode, entry.path, sourceOf(entry), entry.time ?? ''];
  });
}

export type Report =
  | { readonly type: 'entered'; readonly id: number; readonly letter: string; readonly bytes: Buffer }
  | { readonly type: 'ready' }
  | { readonly type: 'staleFolder' }
  /** `readyMs` is that of `TreeFiles`, or 0. */
  | { readonly type: 'started'; readonly readyMs: number }
  | { readonly type: 'drained' }
  /** The main process has ended. The others run until `kill`. */
  | { readonly type: 'outlived'; readonly code: number | null }
  /** One thing that the command was seen to do, such as opening a file. These reports come before `drained` or `exit`. */
  | { readonly type: 'observed'; readonly kind: string; readonly subject: string; readonly detail: string }
  | { readonly type: 'systemV'; readonly bytes: number }
  | { readonly type: 'output'; readonly stream: LogStream; readonly bytes: Buffer }
  /** `tasks`: processes and threads at the moment when the main process ended. */
  | { readonly type: 'exit'; readonly exit: CommandExit; readonly tasks: number; readonly isReusable: boolean };

const HEADER_BYTES = 5;
const MAX_REPORT_BYTES = 65_536;

export async function* readReports(source: AsyncIterable<Buffer>): AsyncGenerator<Report> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of source) {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    while (rest.length >= HEADER_BYTES) {
      const size = rest.readUInt32BE(1);
      if (size > MAX_REPORT_BYTES) throw new Error('the supervisor sent a malformed report');
      if (rest.length < HEADER_BYTES + size) break;
      yield decode(rest.toString('latin1', 0, 1), rest.subarray(HEADER_BYTES, HEADER_BYTES + size));
      rest = rest.subarray(HEADER_BYTES + size);
    }
  }
}

const codeOf = (status: number): number | null => ((status & 0x7f) === 0 ? (status >> 8) & 0xff : null);

function decode(letter: string, bytes: Buffer): Report {
  if (letter === 'r') return { type: 'ready' };
  if (letter === 'f') return { type: 'staleFolder' };
  if (letter === 's') return { type: 'started', readyMs: Math.floor(Number(bytes.toString())) };
  if (letter === 'd') return { type: 'drained' };
  if (letter === 'l') return { type: 'outlived', code: bytes.length === 0 ? null : codeOf(Number(bytes.toString())) };
  if (letter === 'm') return { type: 'systemV', bytes: Number(bytes.toString()) };
  if (letter === 'w') {
    const [kind = '', subject = '', detail = ''] = bytes.toString().split('\0');
    return { type: 'observed', kind, subject, detail };
  }
  if ('OETX'.includes(letter)) return { type: 'entered', id: bytes.readUInt32BE(), letter, bytes: bytes.subarray(4) };
  if (letter !== 'x') return { type: 'output', stream: letter === 'o' ? 'stdout' : 'stderr', bytes };
  const [status = 0, errno = 0, residentKiB = 0, tasks = 0, leftovers = 0, reusable] = bytes.toString('latin1').split(' ').map(Number);
  const signal = status & 0x7f;
  const exit: CommandExit = {
    kind: 'exit',
    code: codeOf(status),
    signal: signal === 0 ? null : (Object.entries(constants.signals).find(([, number]) => number === signal)?.[0] ?? `signal ${signal}`),
    startError: errno === 0 ? null : getSystemErrorName(-errno),
    maxResidentBytes: residentKiB * 1024,
    leftovers,
  };
  return { type: 'exit', exit, tasks, isReusable: reusable === 1 };
}
