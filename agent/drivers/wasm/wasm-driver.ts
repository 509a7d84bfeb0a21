import { readFile, stat } from 'node:fs/promises';

import { completeOutput, type UncheckedResult } from '../complete-output.ts';
import type { Driver, PreparedAttempt, DriverSetup } from '../driver.ts';
import { type AttemptRequest, encodeFrame, FRAME } from './attempt-protocol.ts';
import { CHILD, childCommand } from './child-command.ts';
import { runAttempt } from './run-attempt.ts';
import { createRunnerPool, type RunnerPool } from './runner-pool.ts';
import { type Runner, startRunner } from './runner.ts';

/** Node needs about 100 MiB, and the optimizing compiler some hundreds more for a large module. */
const PROCESS_OVERHEAD_MIB = 768;

/** A larger input is not sent through the pipe: the runner reads the file, and serves only that attempt. */
export const MAX_PIPED_INPUT_BYTES = 4 * 1024 * 1024;

/**
 * Runs WebAssembly modules in runner processes (`child.ts`).
 *
 * Three layers isolate a module: it can call nothing but our WASI (`wasi.ts`); the runner has an empty environment and Node's permission
 * model; and the operating system's sandbox confines the runner where the machine has one. The runner validates and bounds the module
 * (`validateModule`), so the process that holds the device key never parses it.
 *
 * Starting a runner costs far more than a small shard, so a runner that succeeded stays warm for further attempts of the same job. Such a
 * runner can open no file of any attempt: input and output go through its pipes. An attempt that needs files, for checkpoints or a large
 * input, gets a runner of its own.
 *
 * Determinism: the bits of a NaN are the only thing that differs between processors. A job must keep them out of its output, by testing with
 * `x != x` and writing a value of its own.
 */
export function createWasmDriver(setup: DriverSetup): Required<Driver> {
  const pool = createRunnerPool(setup.host.scheduler);
  return {
    kind: 'wasm',
    fingerprint: () => Promise.resolve({ state: 'healthy' }),
    run: (request) => completeOutput(request, () => runModule(setup, pool, request)),
    closeIdle: () => pool.closeIdle(),
    close: () => pool.close(),
  };
}

async function runModule(setup: DriverSetup, pool: RunnerPool, request: PreparedAttempt): Promise<UncheckedResult> {
  const { job, modulePath, limits } = request;
  const input = request.input ?? (request.checkpoints === undefined ? await readSmallInput(request.inputPath) : null);
  const attempt = input === null ? attemptWithFiles(request) : { args: request.args };
  const frames = [...(input === null ? [] : [encodeFrame(FRAME.input, input)]), encodeFrame(FRAME.request, JSON.stringify(attempt))];
  const settings = { modulePath, memoryMiB: limits.memoryMiB, processMiB: limits.memoryMiB + PROCESS_OVERHEAD_MIB };
  const start = (): Runner => startRunner(setup, childCommand(CHILD, settings, attempt), limits);

  const key = job === undefined || input === null ? null : JSON.stringify([job, settings, request.filesVersion]);
  const runner = key === null ? start() : pool.acquire(key, start);
  let isKept = false;
  try {
    const outcome = await runAttempt(setup.host, runner, request, Buffer.concat(frames));
    isKept = outcome.ok && runner.isAlive;
    return outcome;
  } finally {
    if (key !== null && isKept) pool.release(key, runner);
    else await runner.stop();
  }
}

/** Returns null if the input is too large for the pipe. */
async function readSmallInput(inputPath: string): Promise<Buffer | null> {
  const { size } = await stat(inputPath);
  if (size > MAX_PIPED_INPUT_BYTES) return null;
  return size === 0 ? Buffer.alloc(0) : readFile(inputPath);
}

function attemptWithFiles({ args, inputPath, outputPath, limits, checkpoints }: PreparedAttempt): AttemptRequest {
  if (checkpoints === undefined) return { args, inputPath };
  const { everyMs, folder, module, inputDigest, from } = checkpoints;
  const order = { everyMs, folder, module, inputDigest, outputPath, outputMiB: limits.outputMiB, ...(from !== undefined && { from }) };
  return { args, inputPath, checkpoints: order };
}
