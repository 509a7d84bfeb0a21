import { once } from 'node:events';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { keepLast, RUNTIME_ALLOWANCE_MIB } from '#agent/drivers/run-confined.ts';
import { type Sandbox, signalIn } from '#agent/sandbox/sandbox.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import { hostEnvironment } from '../host-environment.ts';
import { engineEnvironment } from '../llama-cpp/installed-engine.ts';
import { codeOfEngines } from '../stages/stage-program.ts';
import { NO_TELEMETRY } from './onnx-packages.ts';

export interface GraphTrial {
  /** The absolute path of the model's file. */
  readonly file: string;
  readonly contextSize: number;
  readonly memoryBytes: number;
  /** The limit on CPU time, which unlike elapsed time does not depend on the machine's load. */
  readonly cpuSeconds: number;
}

const PROGRAM = fileURLToPath(new URL('./onnx-trial.main.ts', import.meta.url));
const DEADLINE_MS = 30 * 60_000;
const REASON_BYTES = 500;

/**
 * Runs a graph, which is an untrusted program, in the sandbox. Returns why it does not work, or null.
 *
 * @throws GridError MODEL_FAILED for a fault of this machine
 */
export async function tryGraph(sandbox: Sandbox, trial: GraphTrial): Promise<string | null> {
  const child = sandbox.spawn({
    file: process.execPath,
    args: ['--no-warnings', PROGRAM, JSON.stringify(trial)],
    cwd: path.parse(PROGRAM).root,
    reads: [...codeOfEngines(['onnx']), trial.file],
    writes: [],
    memoryMiB: trial.memoryBytes / MIB + RUNTIME_ALLOWANCE_MIB,
    // No GPU is used, but setting `gpus` makes the sandbox expose the system's C++ library.
    gpus: { devices: [], environment: engineEnvironment({ ...hostEnvironment(process.env), ...NO_TELEMETRY }) },
  });
  const reason = keepLast(child.stdout, REASON_BYTES);
  const stderr = keepLast(child.stderr, REASON_BYTES);
  const deadline = realHost().scheduler.after(DEADLINE_MS, () => signalGroup(child, 'SIGKILL'));
  await once(child, 'close').finally(() => deadline.cancel());
  if (child.exitCode === 0) return null;
  if (reason() !== '') return reason().trim();
  if (sandbox.exceededMemory(child)) return 'its trial exceeded the memory limit';
  const signal = child.signalCode ?? signalIn(child.exitCode);
  const ending = `ended with ${signal ?? `exit code ${child.exitCode}`} ${stderr()}`.trim();
  if (signal !== 'SIGKILL' && !sandbox.refused(stderr())) return `its trial ${ending}`;
  throw new GridError('MODEL_FAILED', `the trial of the ONNX graph ${ending}`, {
    fix: 'check that this machine has free memory and CPU time, and pull again',
  });
}
