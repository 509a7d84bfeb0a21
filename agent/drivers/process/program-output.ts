import { type FileHandle, open } from 'node:fs/promises';
import { platform } from 'node:process';

import type { LogStream } from '#contract/agent/attempt-report.ts';
import { MIB } from '#contract/primitives.ts';

import type { PreparedAttempt } from '../driver.ts';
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
 * - `log`: a pipe, if the result consists of files or is a worker's reply.
 */

const TAIL_BYTES = 4096;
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
  /** Passes on the bytes that were held back as the possible start of a secret. For the end of the program. */
  flush(): Promise<void>;
  resultBytes(): number;
  /** The last bytes of a stream, with secrets masked. */
  tail(stream: LogStream): string;
  forgetTail(stream: LogStream): void;
  /** The result's bytes, unless they were written to a file. */
  bytes(): Uint8Array | undefined;
  /** @throws the error of a failed write to the result */
  close(): Promise<void>;
}

export function createProgramOutput(request: PreparedAttempt, limits: ProgramLimits, end: (cause: Cause) => void): ProgramOutput {
  const { process, outputPath, log } = request;
  const pipeMode = process?.argv === undefined ? 'file' : 'result';
  const mode = (process?.collect ?? process?.worker ?? process?.server) === undefined ? pipeMode : 'log';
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

  const result = new OutputWriter(request, (error) => {
    failure = error;
    end('disk');
  });

  function record(stream: LogStream, bytes: Uint8Array | undefined): void {
    if (bytes === undefined || bytes.length === 0) return;
    tails[stream] = Buffer.concat([tails[stream], bytes.subarray(-TAIL_BYTES)]).subarray(-TAIL_BYTES);
    log?.(stream, bytes);
  }

  /** Takes bytes that are masked already. The result gets them unconverted. */
  function pass(stream: LogStream, bytes: Uint8Array): Promise<void> | undefined {
    if (bytes.length === 0) return undefined;
    record(stream, decoders?.[stream](bytes) ?? bytes);
    return stream === 'stdout' && mode === 'result' ? result.write(bytes) : undefined;
  }

  function note(text: string): void {
    const lineBreak = tails.stderr.length === 0 || tails.stderr.at(-1) === 0x0a ? '' : '\n';
    log?.('stderr', Buffer.from(`${lineBreak}corpgrid: ${maskText(text, process?.secrets ?? [])}\n`));
  }

  return {
    stdoutPath: mode === 'file' ? outputPath : undefined,
    write(stream, bytes) {
      const isResult = stream === 'stdout' && mode === 'result';
      if (isResult) resultBytes += bytes.length;
      // A server may log for months.
      else if (process?.server === undefined) logBytes += bytes.length;
      if (isResult ? resultBytes > limits.outputMiB * MIB : logBytes > limits.logMiB * MIB) {
        end(isResult ? 'output' : 'log');
        return undefined;
      }
      return pass(stream, maskers[stream].write(bytes));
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
        await pass('stdout', maskers.stdout.write(buffer.subarray(0, bytesRead)));
      }
    },
    async flush() {
      for (const stream of ['stdout', 'stderr'] as const) {
        await pass(stream, maskers[stream].end());
        record(stream, decoders?.[stream]());
      }
      if (mode === 'result' && maskers.stdout.hasMasked) note('the standard output contained a secret, which was replaced by ***');
    },
    resultBytes: () => resultBytes,
    tail: (stream) => tails[stream].toString('utf8'),
    forgetTail: (stream) => void (tails[stream] = Buffer.alloc(0)),
    bytes: () => result.bytes,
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
