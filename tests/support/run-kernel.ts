import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import type { Driver, PreparedAttempt, DriverResult } from '#agent/drivers/driver.ts';
import type { KernelLaunch } from '#contract/jobs/kernels/gpu-kernel.ts';

import { temporaryFolder } from './temporary-folder.ts';

export interface KernelAttempt extends Partial<Omit<PreparedAttempt, 'kernel' | 'checkpoints'>> {
  readonly input?: Uint8Array;
  readonly kernel?: Partial<KernelLaunch>;
  /** Without `everyMs`, a checkpoint follows every batch of steps. */
  readonly checkpoints?: { readonly from?: Uint8Array; readonly everyMs?: number; readonly started?: (makeOne: () => void) => void };
}

export interface FinishedKernel {
  readonly result: DriverResult;
  /** Empty after a success. */
  readonly reason: string;
  /** Null if there is no output file. */
  readonly output: Buffer | null;
  readonly stderr: string;
  readonly checkpoints: readonly { readonly steps: number; readonly bytes: Buffer }[];
}

/** Runs one attempt of a kernel, with its files in a folder of the running test. */
export async function runKernelAttempt(
  driver: Pick<Driver, 'run'>,
  module: string | Uint8Array,
  attempt: KernelAttempt = {},
): Promise<FinishedKernel> {
  const { input = new Uint8Array(), kernel, checkpoints: wanted, ...more } = attempt;
  const folder = await temporaryFolder('kernel');
  const inFolder = (name: string, content?: string | Uint8Array): string => {
    if (content !== undefined) writeFileSync(path.join(folder, name), content, { mode: 0o600 });
    return path.join(folder, name);
  };
  mkdirSync(inFolder('checkpoints'));
  const checkpoints: FinishedKernel['checkpoints'][number][] = [];
  let stderr = '';
  const result = await driver.run({
    modulePath: inFolder('module', module),
    inputPath: inFolder('input', input),
    outputPath: inFolder('output'),
    args: [],
    kernel: { workgroups: [1], outputBytes: 8, steps: 1, ...kernel },
    limits: { memoryMiB: 256, timeoutSeconds: 60, outputMiB: 1024 },
    signal: new AbortController().signal,
    log: (_stream, bytes) => void (stderr += Buffer.from(bytes).toString()),
    ...(wanted && {
      checkpoints: {
        everyMs: wanted.everyMs ?? 0,
        folder: inFolder('checkpoints'),
        module: 'a'.repeat(64),
        inputDigest: 'b'.repeat(64),
        made: (file, steps) => void checkpoints.push({ steps, bytes: readFileSync(file) }),
        ...(wanted.from && { from: inFolder('from', wanted.from) }),
        ...(wanted.started && { started: wanted.started }),
      },
    }),
    ...more,
  });
  const output = existsSync(inFolder('output')) ? readFileSync(inFolder('output')) : null;
  return { result, reason: result.ok ? '' : result.reason, output, stderr, checkpoints };
}

export function wordsOf(bytes: Uint8Array | null): number[] {
  return [...new Uint32Array(new Uint8Array(bytes ?? []).buffer)];
}
