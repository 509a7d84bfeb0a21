import { lstat, rm, writeFile } from 'node:fs/promises';

import type { DriverRequest, DriverResult } from './driver.ts';
import { oneLine } from './one-line.ts';

/** A driver's result without the size of the output. */
export type Outcome = Extract<DriverResult, { ok: false }> | Omit<Extract<DriverResult, { ok: true }>, 'size'>;

/**
 * Runs an attempt that writes the output's file, which is there and empty. Afterwards it is complete, or there is none: also when `run` throws, which it does for
 * the machine's own trouble, as when no process can be started or a folder was taken away.
 */
export async function completeOutput(
  { outputPath, limits, signal }: Pick<DriverRequest, 'outputPath' | 'limits' | 'signal'>,
  run: () => Promise<Outcome>,
): Promise<DriverResult> {
  try {
    if (signal.aborted) return { ok: false, reason: 'stopped' };
    // A sandbox takes in what is there.
    await writeFile(outputPath, '', { flag: 'wx', mode: 0o600 });
    const result = await run();
    if (!result.ok) {
      await rm(outputPath, { force: true });
      return result;
    }
    const { size } = await lstat(outputPath);
    if (size <= limits.outputMiB * 1024 * 1024) return { ...result, size };
    await rm(outputPath, { force: true });
    return { ok: false, reason: 'the output is larger than limits.outputMiB' };
  } catch (error) {
    await rm(outputPath, { force: true }).catch(() => undefined);
    return { ok: false, reason: oneLine(`the attempt cannot run here: ${String(error)}`), machineFailed: true };
  }
}
