import { lstatSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';

import { MIB } from '#contract/primitives.ts';

import type { PreparedAttempt, DriverResult } from './driver.ts';
import { exceeded, outputReason } from './limit-reasons.ts';
import { oneLine } from './one-line.ts';

/** A driver's result before the size of the output is checked. */
export type UncheckedResult = Extract<DriverResult, { ok: false }> | Omit<Extract<DriverResult, { ok: true }>, 'size'>;

/**
 * Creates the empty output file and runs an attempt that writes it. Afterwards the file is either complete or absent. `run` throws for a
 * fault of the machine, such as a full disk or a process that cannot be started.
 */
export async function completeOutput(
  { input, outputPath, limits, signal, explain }: Pick<PreparedAttempt, 'input' | 'outputPath' | 'limits' | 'signal' | 'explain'>,
  run: () => Promise<UncheckedResult>,
): Promise<DriverResult> {
  try {
    if (signal.aborted) return { ok: false, reason: 'stopped' };
    // A sandbox can be given only files that exist.
    if (input === undefined) writeFileSync(outputPath, '', { flag: 'wx', mode: 0o600 });
    const result = await run();
    if (!result.ok) {
      await rm(outputPath, { force: true });
      return result;
    }
    const size = result.bytes?.length ?? lstatSync(outputPath).size;
    if (size <= limits.outputMiB * MIB) return { ...result, size };
    await rm(outputPath, { force: true });
    explain?.(exceeded('outputMiB', limits.outputMiB));
    return { ...result, ok: false, reason: outputReason(limits) };
  } catch (error) {
    await rm(outputPath, { force: true }).catch(() => undefined);
    return { ok: false, reason: oneLine(`the attempt cannot run here: ${String(error)}`), machineFailed: true };
  }
}
