import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import type { Driver, DriverContext, PreparedAttempt, RunningProcess } from '#agent/drivers/driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { createWasmDriver } from '#agent/drivers/wasm/wasm-driver.ts';

import { ok, type Verdict } from './finding.ts';

/** Runs one job of each kind that needs no GPU through the agent's drivers. Each prints `ok`. */

/** All lengths are below 128, where LEB128 is one byte. */
const sized = (...bytes: number[]): number[] => [bytes.length, ...bytes];
const name = (text: string): number[] => sized(...Buffer.from(text));
const I32 = 0x7f;

/** `_start` calls `fd_write(1, 0, 1, 16)`. The buffer's address and length are at 0, and its text is at 8. */
const MODULE = Uint8Array.from(
  [
    [0, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    [1, ...sized(2, 0x60, 4, I32, I32, I32, I32, 1, I32, 0x60, 0, 0)],
    [2, ...sized(1, ...name('wasi_snapshot_preview1'), ...name('fd_write'), 0, 0)],
    [3, ...sized(1, 1)],
    [5, ...sized(1, 0, 1)],
    [7, ...sized(2, ...name('memory'), 2, 0, ...name('_start'), 0, 1)],
    [10, ...sized(1, ...sized(0, 0x41, 1, 0x41, 0, 0x41, 1, 0x41, 16, 0x10, 0, 0x1a, 0x0b))],
    [11, ...sized(1, 0, 0x41, 0, 0x0b, ...sized(8, 0, 0, 0, 2, 0, 0, 0, ...Buffer.from('ok')))],
  ].flat(),
);

const NO_SANDBOX = ok('not run: this machine has no sandbox for commands');

export const TRIAL_PROCESS = { env: {}, layers: [], okExitCodes: [0], cores: 1, gpus: 0 };

export function runTrialModule(context: DriverContext): Promise<Verdict> {
  return runTrial(createWasmDriver(context), context.trialFolder, {});
}

export function runTrialCommand(context: DriverContext): Promise<Verdict> {
  if (!context.sandbox.takesPrograms) return Promise.resolve(NO_SANDBOX);
  const argv =
    process.platform === 'win32' ? ['cmd', '/d', '/c', 'echo ok>file && type file'] : ['/bin/sh', '-c', 'echo ok >file && cat file'];
  return runTrial(createProcessDriver(context), context.trialFolder, { process: { ...TRIAL_PROCESS, argv } });
}

/** Suspends a command for twice as long as it takes. It must print nothing meanwhile, and finish afterwards. */
export async function runTrialSuspension(context: DriverContext): Promise<Verdict> {
  if (!context.sandbox.takesPrograms) return NO_SANDBOX;
  // Windows has no program that waits without a console or a network.
  const argv =
    process.platform === 'win32'
      ? ['cmd', '/d', '/c', '(for /l %i in (1,1,30000) do @cd .) & echo ok']
      : ['/bin/sh', '-c', '(sleep 1; echo ok) & wait'];
  const command = { process: { ...TRIAL_PROCESS, argv } };
  const { seconds } = await outputOfTrial(createProcessDriver(context), context.trialFolder, command);
  let isResumed = false;
  let hasPrintedEarly = false;
  async function suspend(running: RunningProcess): Promise<void> {
    running.pause();
    await sleep(2_000 * seconds);
    isResumed = true;
    running.resume();
  }
  await runTrial(createProcessDriver(context), context.trialFolder, {
    ...command,
    started: (running) => void suspend(running),
    log: () => void (hasPrintedEarly ||= !isResumed),
  });
  if (hasPrintedEarly || !isResumed) throw new Error('a suspended command continued to run');
  return ok('a command stopped while it was suspended, and finished afterwards');
}

async function runTrial(...trial: Parameters<typeof outputOfTrial>): Promise<Verdict> {
  const { output, seconds } = await outputOfTrial(...trial);
  if (output !== 'ok') throw new Error(`it printed ${JSON.stringify(output.slice(0, 200))} instead of "ok"`);
  return ok(`ran in ${Math.round(seconds * 1000)} ms with the expected output`);
}

/** Runs one attempt, and closes the driver. @throws with the reason of its failure */
export async function outputOfTrial(driver: Required<Driver>, parent: string, request: Partial<PreparedAttempt>) {
  const folder = await mkdtemp(path.join(parent, 'job-'));
  const modulePath = path.join(folder, 'module');
  const inputPath = path.join(folder, 'input');
  const outputPath = path.join(folder, 'output');
  await Promise.all([writeFile(modulePath, MODULE), writeFile(inputPath, '')]);
  const limits = { memoryMiB: 256, timeoutSeconds: 30, outputMiB: 1 };
  const result = await driver.run({
    modulePath,
    inputPath,
    outputPath,
    args: [],
    limits,
    signal: new AbortController().signal,
    ...request,
  });
  await driver.close();
  if (!result.ok) throw new Error(result.reason);
  return { output: (await readFile(outputPath, 'utf8')).trim(), seconds: result.seconds };
}
