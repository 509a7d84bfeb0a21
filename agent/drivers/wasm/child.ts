import { closeSync, fstatSync, openSync, readFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';

import { MAX_MODULE_BYTES, validateModule } from '#contract/wasm/wasm-module.ts';

import type { Verdict } from '../child-verdict.ts';
import { oneLine } from '../one-line.ts';
import { FRAME, type IoThreadData, type ReceivedAttempt, type RunnerSettings } from './attempt-protocol.ts';
import { CheckpointRefused } from './checkpoint-file.ts';
import { checkpointsOf } from './checkpoints.ts';
import { allocateOutbox, createOutbox } from './outbox.ts';
import { transmit } from './runner-pipe.ts';
import { bytesSource, fileSource, isSystemError } from './standard-streams.ts';
import { runWasi, type WasiRun } from './wasi.ts';

/**
 * The WASM runner: a process that compiles one module and runs attempts of it one after another, each in a new instance. The module runs on
 * the main thread, because Node's permission model does not restrict worker threads. The agent kills the runner when it no longer needs it.
 *
 * It runs as `built/child.cjs`, which `npm run build:child` bundles from this file.
 */

/** The runner collects garbage when finished instances have added this much to its resident memory. A collection costs some milliseconds. */
const MAX_GARBAGE_BYTES = 16 * 1024 * 1024;

const settings = JSON.parse(process.argv[2] ?? '') as RunnerSettings;
const shared: IoThreadData = { ...settings, checkpointRequested: new SharedArrayBuffer(4), outbox: allocateOutbox() };
const outbox = createOutbox(shared.outbox, transmit);
let compiled: WebAssembly.Module | undefined;
let baselineBytes = process.memoryUsage.rss();

function compile(): WebAssembly.Module {
  const file = openSync(settings.modulePath, 'r');
  if (fstatSync(file).size > MAX_MODULE_BYTES) throw new Error('the module is too large');
  const verdict = validateModule(readFileSync(file), settings);
  closeSync(file);
  if (!verdict.ok) throw new Error(`the module is refused: ${verdict.reason}`);
  return new WebAssembly.Module(verdict.module);
}

function runModule({ request, input }: ReceivedAttempt, instantiated: NonNullable<WasiRun['instantiated']>): number {
  const { args, inputPath, checkpoints } = request;
  compiled ??= compile();
  const streams = outbox.open();
  if (inputPath === undefined) return runWasi(compiled, args, { ...streams, stdin: bytesSource(input) }, { instantiated });
  // A runner that is given files serves one attempt, so they are closed by its exit.
  const stdin = fileSource(openSync(inputPath, 'r'));
  if (checkpoints === undefined) return runWasi(compiled, args, { ...streams, stdin }, { instantiated });
  const run = checkpointsOf(checkpoints, settings.memoryMiB, {
    stdin,
    stdout: streams.stdout,
    output: openSync(checkpoints.outputPath, 'r'),
    requested: new Int32Array(shared.checkpointRequested),
    report: (made) => outbox.send(FRAME.checkpoint, made),
  });
  return runWasi(compiled, args, { ...streams, stdin }, { ...run, instantiated });
}

function runAttempt(attempt: ReceivedAttempt): Verdict {
  let memory: WebAssembly.Memory | undefined;
  // A linear memory never shrinks, so its final size is its peak.
  const measured = (): { peakMemoryBytes?: number } => (memory === undefined ? {} : { peakMemoryBytes: memory.buffer.byteLength });
  try {
    const code = runModule(attempt, (exported) => (memory = exported));
    if (code === 0) return { ok: true, exitCode: 0, ...measured() };
    return {
      ok: false,
      reason: `the module ended with exit code ${code}`,
      ending: 'exit',
      ...(code <= 255 && { exitCode: code }),
      ...measured(),
    };
  } catch (error) {
    return { ...failure(error), ...measured() };
  }
}

function failure(error: unknown): Verdict {
  const reason = oneLine(explain(error));
  if (error instanceof CheckpointRefused) return { ok: false, reason, checkpointRefused: true };
  if (error instanceof WebAssembly.RuntimeError) return { ok: false, reason, ending: 'trap' };
  return isSystemError(error) ? { ok: false, reason, machineFailed: true } : { ok: false, reason };
}

function explain(error: unknown): string {
  if (error instanceof WebAssembly.RuntimeError) {
    const place = /wasm-function\[\d+\][^\s)]*/.exec(error.stack ?? '')?.[0];
    return `the module trapped: ${error.message}${place === undefined ? '' : ` in ${place}`}`;
  }
  if (error instanceof CheckpointRefused) return `the checkpoint is refused: ${error.message}`;
  if (error instanceof RangeError && /call stack/i.test(error.message)) return 'the module ran out of stack';
  return error instanceof Error ? error.message : String(error);
}

/** V8 frees an instance's memory only in a garbage collection, and the next instance may need all of the limit again. */
function releaseMemory(): void {
  if (process.memoryUsage.rss() - baselineBytes < MAX_GARBAGE_BYTES) return;
  globalThis.gc?.();
  baselineBytes = process.memoryUsage.rss();
}

// With `stdout` and `stderr` set, Node does not open `process.stdout`, which would make the pipe non-blocking.
const options = { eval: true, env: {}, workerData: shared, stdout: true, stderr: true };
const ioThread = new Worker(readFileSync(`${import.meta.dirname}/io-thread.cjs`, 'utf8'), options);
ioThread.on('error', (error: Error) => {
  outbox.send(FRAME.verdict, { ok: false, reason: oneLine(`the runner failed: ${error.message}`), machineFailed: true } satisfies Verdict);
});
ioThread.on('message', (attempt: ReceivedAttempt) => {
  const verdict = runAttempt(attempt);
  if (verdict.ok) releaseMemory();
  outbox.send(FRAME.verdict, verdict);
});
