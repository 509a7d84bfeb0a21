import { platform } from 'node:process';

import { grantedAccess } from '#agent/sandbox/gpu-access.ts';
import { LAYOUT_FEATURES } from '#contract/environments/built-environment.ts';
import { captureIn, hasRoot, localViewIn } from '#contract/environments/capture.ts';
import { FileSetError } from '#runtime/files/file-set.ts';
import { windowsNamesProblem } from '#runtime/files/windows-names.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { completeOutput, type UncheckedResult } from '../complete-output.ts';
import { type CheckpointStore, type Driver, type DriverContext, type Fingerprint, type PreparedAttempt } from '../driver.ts';
import { oneLine } from '../one-line.ts';
import { captureProblem } from './captured-layers.ts';
import { liveFolder, openCheckpointStore } from './checkpoint-set.ts';
import { commandOf } from './command.ts';
import { runInWorker } from './persistent-worker.ts';
import { programLimits } from './program-limits.ts';
import { runProgram } from './run-program.ts';
import { createSandboxPool } from './sandbox-pool.ts';
import { isAnyGpuBusy } from './sessions/gpu-work.ts';

/**
 * Runs commands and native programs, each attempt as a tree of processes in the operating system's sandbox (docs/reference/sandbox.md). The
 * sandboxes keep their files in `context.trialFolder`, which must be on the same file system as the attempts' outputs.
 */
export function createProcessDriver(context: DriverContext): Required<Driver> {
  const pool = createSandboxPool(context);
  const { layouts = [], own } = context.sandbox;
  const { isOverDiskLimit } = context;
  const fingerprint: Fingerprint = context.sandbox.takesPrograms
    ? { state: 'healthy', features: layouts.map((layout) => LAYOUT_FEATURES[layout]) }
    : { state: 'undetected', reason: 'this machine has no sandbox for native programs' };

  async function runInSandbox(request: PreparedAttempt, store?: CheckpointStore): Promise<UncheckedResult> {
    const hidesDevices = context.sandbox.own === undefined;
    const gpus = (request.process?.gpus ?? 0) > 0 ? context.gpus && grantedAccess(context.gpus, request.gpus, hidesDevices) : undefined;
    if (gpus === null) return { ok: false, reason: 'this machine does not let jobs use its GPUs', machineFailed: true };
    const granted = request.gpus?.flatMap(({ index }) => context.gpus?.each?.[index] ?? []) ?? [];
    const isGpuBusy = (): Promise<boolean> => isAnyGpuBusy(granted, context.systemRoot);
    const needs = {
      request,
      limits: programLimits(request.limits),
      gpus,
      checkpointFolder: store?.directory,
      isOverDiskLimit,
      isGpuBusy,
      own,
    };
    if (request.process?.worker !== undefined) return runInWorker(context.host, pool, needs);
    for (let mayBeWarm = true; ; mayBeWarm = false) {
      const borrowed = await pool.acquire(needs, mayBeWarm);
      let outcome: UncheckedResult | null = null;
      try {
        outcome = await runProgram(context.host, borrowed, needs, store);
      } finally {
        await borrowed.release(outcome === null || (!outcome.ok && outcome.machineFailed === true) ? 'close' : 'keep');
      }
      if (outcome !== null) return outcome;
    }
  }

  async function run(request: PreparedAttempt): Promise<UncheckedResult> {
    const { checkpoints, limits, process } = request;
    const { argv } = commandOf(request);
    if (argv.length === 0) return { ok: false, reason: 'the job’s environment has no entrypoint and no command: give the command to run' };
    const capture = captureIn(process?.env);
    const problem = process && capture && captureProblem(process, capture);
    if (problem !== undefined) return { ok: false, reason: problem };
    const layout = hasRoot(localViewIn(process?.env)) ? 'root' : process?.environment?.layout;
    if (layout !== undefined && !layouts.includes(layout)) {
      return {
        ok: false,
        reason: 'the sandbox of this machine cannot mount the job’s environment: run `corpgrid doctor` there',
        machineFailed: true,
      };
    }
    if ([...argv, ...Object.entries(process?.env ?? {}).flat()].some((text) => text.includes('\0'))) {
      return { ok: false, reason: 'an argument or an environment variable contains a NUL character, which no program can be given' };
    }
    // Each layer may be valid by itself, and still replace a file of another whose name differs in case.
    const layers = platform === 'win32' ? (process?.layers ?? []) : [];
    const unstorable = windowsNamesProblem(layers.flatMap(({ entries }) => entries.map(({ path }) => path)));
    if (unstorable !== null) return { ok: false, reason: oneLine(unstorable) };
    if (checkpoints === undefined || process?.session !== undefined) return runInSandbox(request);
    try {
      return await runInSandbox(request, await openCheckpointStore(checkpoints, limits));
    } catch (error) {
      if (!(error instanceof FileSetError)) throw error;
      return { ok: false, reason: oneLine(`the checkpoint is invalid: ${error.message}`), checkpointRefused: true };
    } finally {
      await removeTree(liveFolder(checkpoints));
    }
  }

  return {
    kind: 'process',
    fingerprint: () => Promise.resolve(fingerprint),
    run: (request) => completeOutput(request, () => run(request)),
    closeIdle: () => pool.closeIdle(),
    close: () => pool.close(),
  };
}
