import { type FileHandle, open } from 'node:fs/promises';
import { platform } from 'node:process';

import type { LogStream } from '#contract/agent/attempt-report.ts';
import { MIB } from '#contract/primitives.ts';

import type { DriverAttachment, PreparedAttempt } from '../driver.ts';
import { OutputWriter } from '../output-writer.ts';
import type { Cause } from './failure-reasons.ts';
import { createLogDecoder } from './log-decoder.ts';
import { createMasker, maskText } from './mask-secrets.ts';
import type { ProgramLimits } from './program-limits.ts';

/**
 * Takes a program's stdout and stderr to the log and to the result. stderr is always a pipe. stdout is one of these:
 *
 * - `file`: the result itself, for a module, which may seek in it. The log follows the file as it grows.
 * - `result`: a pipe that is copied to the result, for a command. Unlike a file, it survives `echo x > /dev/stdout`.
 * - `attachment`: a pipe that is copied to the result's attachment, if its output consists of files.
 * - `log`: a pipe, for a session, a worker or a server.
 *
 * Secrets are masked in the log, and never in the result.
 */

/** An error may come before a long stack trace. */
const TAIL_BYTES = 16 * 1024;
const READ_BYTES = 256 * 1024;

export interface ProgramOutput {
  /** Undefined if stdout is a pipe. */
  readonly stdoutPath: string | undefined;
  /** Takes bytes from a pipe. */
  write(stream: LogStream, bytes: Uint8Array): Promise<void> | undefined;
  /** Adds a line of the agent's own to stderr. */
  note(text: string): void;
  /** Logs what has been added to a stdout that is a file. Calls must not overlap. */
  follow(): Promise<void>;
  /** Logs the bytes that were held back as the possible start of a secret. For the end of the program. */
  flush(): void;
  resultBytes(): number;
  /** The bytes of both streams so far. */
  printedBytes(): number;
  /** The last bytes of a stream, with secrets masked. */
  tail(stream: LogStream): string;
  forgetTail(stream: LogStream): void;
  /** The result's bytes, unless they were written to a file. */
  bytes(): Uint8Array | undefined;
  /** Undefined unless stdout is the attachment and not empty. */
  attachment(): DriverAttachment | undefined;
  /** @throws the error of a failed write to the result */
  close(): Promise<void>;
}

function modeOf({ process, attachmentPath }: PreparedAttempt): 'file' | 'result' | 'attachment' | 'log' {
  if ((process?.worker ?? process?.server) !== undefined) return 'log';
  if (process?.collect === undefined) return process?.argv === undefined ? 'file' : 'result';
  return attachmentPath === undefined || process.session !== undefined ? 'log' : 'attachment';
}

export function createProgramOutput(request: PreparedAttempt, limits: ProgramLimits, end: (cause: Cause) => void): ProgramOutput {
  const { process, outputPath, attachmentPath = '', log } = request;
  const mode = modeOf(request);
  // A module could make its output unreadable, so that file is opened before the module runs.
  const file: Promise<FileHandle> | undefined = mode === 'file' ? open(outputPath, 'r') : undefined;
  file?.catch(() => undefined);
  let failure: Error | undefined;
  let resultBytes = 0;
  let followedBytes = 0;
  let logBytes = 0;
  const tails: Record<LogStream, Buffer> = { stdout: Buffer.alloc(0), stderr: Buffer.alloc(0) };
  const maskers = { stdout: createMasker(process?.secrets ?? []), stderr: createMasker(process?.secrets ?? []) };
  const decoders = platform === 'win32' ? { stdout: createLogDecoder(), stderr: createLogDecoder() } : undefined;

  // A small attachment stays in memory, like the output of an attempt without files.
  const target = mode === 'attachment' ? { input: new Uint8Array(), outputPath: attachmentPath } : request;
  const result = new OutputWriter(target, (error) => {
    failure = error;
    end('disk');
  });

  function record(stream: LogStream, bytes: Uint8Array | undefined): void {
    if (bytes === undefined || bytes.length === 0) return;
    tails[stream] = Buffer.concat([tails[stream], bytes.subarray(-TAIL_BYTES)]).subarray(-TAIL_BYTES);
    log?.(stream, bytes);
  }

  /** Logs bytes that are masked already. */
  function pass(stream: LogStream, bytes: Uint8Array): void {
    if (bytes.length > 0) record(stream, decoders?.[stream](bytes) ?? bytes);
  }

  function note(text: string): void {
    const lineBreak = tails.stderr.length === 0 || tails.stderr.at(-1) === 0x0a ? '' : '\n';
    log?.('stderr', Buffer.from(`${lineBreak}corpgrid: ${maskText(text, process?.secrets ?? [])}\n`));
  }

  return {
    stdoutPath: mode === 'file' ? outputPath : undefined,
    write(stream, bytes) {
      const isResult = stream === 'stdout' && (mode === 'result' || mode === 'attachment');
      if (isResult) resultBytes += bytes.length;
      // A server may log for months.
      else if (process?.server === undefined) logBytes += bytes.length;
      if (isResult ? resultBytes > limits.outputMiB * MIB : logBytes > limits.logMiB * MIB) {
        end(isResult ? 'output' : 'log');
        return undefined;
      }
      pass(stream, maskers[stream].write(bytes));
      return isResult ? result.write(bytes) : undefined;
    },
    note,
    async follow() {
      if (mode !== 'file' || file === undefined) return;
      const handle = await file;
      resultBytes = (await handle.stat()).size;
      if (resultBytes > limits.outputMiB * MIB) end('output');
      const until = log === undefined ? 0 : Math.min(resultBytes, limits.outputMiB * MIB);
      while (followedBytes < until) {
        const buffer = Buffer.allocUnsafe(Math.min(READ_BYTES, until - followedBytes));
        const { bytesRead } = await handle.read(buffer, { position: followedBytes });
        if (bytesRead === 0) return;
        followedBytes += bytesRead;
        pass('stdout', maskers.stdout.write(buffer.subarray(0, bytesRead)));
      }
    },
    flush() {
      for (const stream of ['stdout', 'stderr'] as const) {
        pass(stream, maskers[stream].end());
        record(stream, decoders?.[stream]());
      }
    },
    resultBytes: () => resultBytes,
    printedBytes: () => resultBytes + logBytes,
    tail: (stream) => tails[stream].toString('utf8'),
    forgetTail: (stream) => void (tails[stream] = Buffer.alloc(0)),
    bytes: () => (mode === 'attachment' ? undefined : result.bytes),
    attachment: () => (mode === 'attachment' && resultBytes > 0 ? { size: resultBytes, bytes: result.bytes } : undefined),
    async close() {
      const [handle] = await Promise.all([file, result.close()]);
      try {
        await handle?.chmod(0o600);
      } finally {
        await handle?.close();
      }
      if (failure !== undefined) throw failure;
    },
  };
}
