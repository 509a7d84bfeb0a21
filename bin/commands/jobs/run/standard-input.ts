import { once } from 'node:events';
import { closeSync, fstatSync, openSync, type Stats, statSync } from 'node:fs';
import { Socket } from 'node:net';
import { devNull } from 'node:os';
import { addAbortSignal } from 'node:stream';
import { isatty } from 'node:tty';

import { EXIT, note } from '#bin/terminal/print.ts';
import type { InputView } from '#contract/environments/capture.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { loadKoffi } from '#runtime/os/koffi.ts';
import type { JobOrigin } from '#sdk/client/pack/job-origin.ts';
import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';

/** How long a probe waits for the first data, and how long a socket may then pause. */
const FIRST_DATA_MS = 2_000;
const SOCKET_PAUSE_MS = 10_000;
/** The list of a `while read` loop must not be part of the cache's key. wc reads a file of whole pages, instead of printing its size. */
const CACHED_INPUT_BYTES = 65_536;
const POLLIN = 0x1;
const POLLHUP = 0x10;

let isRead = false;
let isProbed = false;
let hasAnswered = false;

/** Opens the standard input of this process for a job. */
export function standardInput(): AsyncIterable<Uint8Array> {
  if (isRead) throw new GridError('BAD_SPEC', 'only one job of a file can read the standard input', { path: 'stdin', fix: 'name a file' });
  isRead = true;
  if (process.stdin.isTTY) note(`reading the standard input; end it with ${process.platform === 'win32' ? 'Ctrl-Z' : 'Ctrl-D'}`);
  if (isProbed && process.stdin instanceof Socket) process.stdin.ref();
  if (isProbed && fstatSync(0).isSocket())
    process.stdin.setTimeout(SOCKET_PAUSE_MS, () => process.stdin.destroy(new GridError('CONFLICT', 'the standard input does not end')));
  return process.stdin;
}

/** Describes the standard input and the terminal to the job's shards. @throws GridError BAD_REQUEST if they could lose the input unnoticed */
export function inputViewOf(flags: JobFlags, startsLikeUser: boolean, isWatched: boolean): InputView {
  const input = standardInputView(flags, startsLikeUser);
  if (!isWatched && input.hasUnsentInput) refuseUnwatchedInput();
  const terminal = startsLikeUser ? ifPossible(() => openSync('/dev/tty', 'r')) : undefined;
  if (terminal !== undefined) closeSync(terminal);
  return { ...input, ...(terminal !== undefined && { hasTerminal: true }) };
}

/** Nothing shows whether an unwatched command reads its input. A channel counts only once it has data. */
function refuseUnwatchedInput(): void {
  const problem = 'with --watch off, the command does not get your standard input';
  const fix = 'add < /dev/null if it needs none, as in a `while read` loop, or else --stdin';
  if (!isChannel()) throw new GridError('BAD_REQUEST', problem, { fix });
  process.stdin.on('error', () => {});
  process.stdin.once('data', () => {
    note(`error: ${problem}: ${fix}`);
    process.exit(EXIT.failed);
  });
  process.stdin.unref();
}

/** It reads nothing: the data may belong to a `while read` loop. */
function standardInputView({ stdin, csv, jsonl, lines, cache }: JobFlags, startsLikeUser: boolean): InputView {
  const input = ifPossible(() => fstatSync(0));
  if (lines === '-' || jsonl !== undefined || input === undefined) return {};
  const rows = [csv, lines].map((name = '') => ifPossible(() => statSync(name)));
  if (rows.some((file) => file?.ino === input.ino && file.dev === input.dev)) return {};
  const inputType = input.isFIFO() && !isChannel() ? 'pipe' : 'file';
  if (stdin === true) return { inputType };
  if (isatty(0)) return startsLikeUser ? { inputType: 'terminal' } : {};
  if (isChannel()) return { hasUnsentInput: true };
  if (isEndlessDevice(input)) return { inputType: 'pipe', hasUnsentInput: true };
  if (!input.isFIFO() && !input.isFile()) return {};
  if (input.isFile() ? input.size === 0 : hasPipeEnded()) return { inputType };
  return { inputType, hasUnsentInput: true, ...(input.isFile() && { inputBytes: cache === true ? CACHED_INPUT_BYTES : input.size }) };
}

/** Such as /dev/urandom. */
function isEndlessDevice(input: Stats): boolean {
  return process.platform !== 'win32' && input.isCharacterDevice() && input.rdev !== statSync(devNull).rdev;
}

/** Whether the input is what programs give a child whether or not they have anything to send. Only then is a shard's stand-in empty. */
function isChannel(): boolean {
  const input = fstatSync(0);
  return input.isSocket() || (process.platform === 'win32' && input.isFIFO());
}

/** Whether the pipe is empty and has no writer, as under cron. Node can find that out only by reading. */
function hasPipeEnded(): boolean {
  const isMac = process.platform === 'darwin';
  // The fields of `struct pollfd`: the descriptor in two halves, the requested events, and those that have occurred.
  const polled = Int16Array.of(0, 0, POLLIN, 0);
  ifPossible(() =>
    loadKoffi()
      .load(isMac ? '/usr/lib/libSystem.B.dylib' : 'libc.so.6')
      .func('int poll(void *, unsigned long, int)')(polled, 1, 0),
  );
  // macOS reports the end of a pipe as data, but has the number of unread bytes as its size.
  return isMac ? polled[3] === (POLLHUP | POLLIN) && fstatSync(0).size === 0 : polled[3] === POLLHUP;
}

/** Call it only after a shard has read its input. `silent`: the input is open, and has no data yet. */
export async function probeInput(signal?: AbortSignal): Promise<'data' | 'empty' | 'silent'> {
  const { stdin } = process;
  if (!isProbed) {
    isProbed = true;
    // Without a listener, an error between two reads would end the process.
    stdin.on('error', () => {});
    if (signal !== undefined) addAbortSignal(signal, stdin);
    if (stdin instanceof Socket) stdin.unref();
  }
  const waiting = new AbortController();
  const timer = setTimeout(() => waiting.abort(), FIRST_DATA_MS);
  hasAnswered ||= stdin.readableLength > 0 || stdin.readableEnded || (await once(stdin, 'readable', waiting).catch(() => null)) !== null;
  clearTimeout(timer);
  signal?.throwIfAborted();
  return stdin.readableLength > 0 ? 'data' : hasAnswered ? 'empty' : 'silent';
}

/** How shards that have read their stand-in compare with this input. Undefined if they differ. */
export async function emptyInputOf(signal?: AbortSignal): Promise<JobOrigin['emptyInput']> {
  const state = await probeInput(signal);
  return isChannel() && state !== 'data' ? state : undefined;
}
