import { closeSync, fstatSync, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { Worker } from 'node:worker_threads';

import { MAX_MODULE_BYTES, validateModule } from '#contract/wasm/wasm-module.ts';

import type { Verdict } from '../child-verdict.ts';
import { oneLine } from '../one-line.ts';
import type { AttemptRequest, LifelineOrder } from './attempt-protocol.ts';
import { CheckpointRefused } from './checkpoint-file.ts';
import { checkpointsOf, type Checkpoints } from './checkpoints.ts';
import { fileSink, fileSource, isSystemError, logSink, OutputTooLarge } from './standard-streams.ts';
import { runWasi } from './wasi.ts';

/**
 * The driver's child: one process for one attempt. The module runs on the main thread, which Node's permission model
 * binds to three files; worker threads are not bound by it, so the worker here only holds the lifeline (`lifeline.ts`).
 *
 * It runs as `built/child.cjs`, which `npm run build:child` makes of this file and all that it imports. Most shards are small: what it does
 * before the module runs is most of their time.
 */

const REQUEST = 0;
const VERDICT = 1;
const LOG_BYTES = 64 * 1024;
const LOG_TAIL = 1000;

function attempt(request: AttemptRequest): Verdict {
  const log = logSink(LOG_BYTES);
  try {
    const code = runModule(request, log);
    return code === 0 ? { ok: true } : failure(`the module ended with exit code ${code}`, log.text());
  } catch (error) {
    const said = failure(explain(error), log.text());
    if (error instanceof CheckpointRefused) return { ...said, checkpointRefused: true };
    return isSystemError(error) ? { ...said, machineFailed: true } : said;
  }
}

function runModule(request: AttemptRequest, stderr: ReturnType<typeof logSink>): number {
  const moduleFile = openSync(request.modulePath, 'r');
  if (fstatSync(moduleFile).size > MAX_MODULE_BYTES) throw new Error('the module is too large');
  const verdict = validateModule(readFileSync(moduleFile), request);
  closeSync(moduleFile);
  if (!verdict.ok) throw new Error(`the module is refused: ${verdict.reason}`);
  const input = openSync(request.inputPath, 'r');
  // Checkpoints hold what was written, so it is read back.
  const output = openSync(request.outputPath, request.checkpoints === undefined ? 'w' : 'w+', 0o600);
  const stdout = fileSink(output, request.outputMiB * 1024 * 1024);
  const stdin = fileSource(input);
  const run: Checkpoints =
    request.checkpoints === undefined ? {} : checkpointsOf(request, request.checkpoints, { stdin, stdout, output, wanted });
  const code = runWasi(new WebAssembly.Module(verdict.module), request.args, { stdin, stdout, stderr }, run);
  stdout.flush();
  closeSync(output);
  closeSync(input);
  return code;
}

function explain(error: unknown): string {
  if (error instanceof WebAssembly.RuntimeError) {
    const place = /wasm-function\[\d+\][^\s)]*/.exec(error.stack ?? '')?.[0];
    return `the module trapped: ${error.message}${place === undefined ? '' : ` in ${place}`}`;
  }
  if (error instanceof CheckpointRefused) return `the checkpoint is refused: ${error.message}`;
  if (error instanceof OutputTooLarge) return error.message;
  if (error instanceof RangeError && /call stack/i.test(error.message)) return 'the module ran out of stack';
  return error instanceof Error ? error.message : String(error);
}

function failure(what: string, log: string): Extract<Verdict, { ok: false }> {
  const tail = oneLine(log.slice(-LOG_TAIL), LOG_TAIL);
  return { ok: false, reason: oneLine(tail === '' ? what : `${what}; its stderr ends: ${tail}`) };
}

/** Answers the first line of the standard input, and whether more came with it. */
function readRequest(): { request: AttemptRequest; isMore: boolean } {
  const piece = Buffer.alloc(64 * 1024);
  let bytes = Buffer.alloc(0);
  while (!bytes.includes('\n')) {
    const count = readSync(REQUEST, piece);
    // The agent is gone.
    if (count === 0) end();
    bytes = Buffer.concat([bytes, piece.subarray(0, count)]);
  }
  const length = bytes.indexOf('\n');
  return { request: JSON.parse(bytes.toString('utf8', 0, length)) as AttemptRequest, isMore: bytes.length > length + 1 };
}

/** All that was written is written. An exit in good order would wait for the other thread, which may just be starting. */
function end(): void {
  process.kill(process.pid, 'SIGKILL');
}

const { request, isMore } = readRequest();
const wanted = new Int32Array(new SharedArrayBuffer(4));
if (isMore) Atomics.store(wanted, 0, 1);
// Read here, where a file that is missing ends the attempt: nobody hears of a thread's troubles while the module runs.
const lifeline = readFileSync(`${import.meta.dirname}/lifeline.cjs`, 'utf8');
const order: LifelineOrder = { wanted: wanted.buffer, processMiB: request.processMiB };
// It starts while the module runs already.
void new Worker(lifeline, { eval: true, env: {}, workerData: order });
writeSync(VERDICT, `${JSON.stringify(attempt(request))}\n`);
end();
