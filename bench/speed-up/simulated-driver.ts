import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { completeOutput, type UncheckedResult } from '#agent/drivers/complete-output.ts';
import type { Driver, DriverContext, PreparedAttempt } from '#agent/drivers/driver.ts';

/** Writes the files of SCRIPT in file-job.ts and waits for its `sleep`, without a sandbox or a process. */
async function simulate({ process, signal }: PreparedAttempt, parent: string): Promise<UncheckedResult> {
  const [, seconds = 0] = /; sleep (\d+)/.exec(process?.argv?.join(' ') ?? '') ?? [];
  const stem = path.parse(process?.outputs?.[0] ?? '').name;
  const layer = process?.layers.find(({ entries }) => entries.some((entry) => entry.path === `${stem}.in`));
  if (layer === undefined || process?.collect === undefined)
    return { ok: false, reason: 'a simulated agent runs only the script of speed-up' };
  const startedAt = Date.now();
  using workdir = mkdtempDisposableSync(path.join(parent, 'simulated-'));
  const input = readFileSync(path.join(layer.folder, `${stem}.in`));
  writeFileSync(path.join(workdir.path, `${stem}.t`), `${startedAt}\n`);
  writeFileSync(path.join(workdir.path, `${stem}.out`), Buffer.concat([Buffer.from('\n'), input]));
  await sleep(Math.max(0, startedAt + 1_000 * Number(seconds) - Date.now()), undefined, { signal });
  const ignore = (): void => undefined;
  const files = { workdir: workdir.path, tmp: workdir.path, movable: workdir.path };
  const reason = await process.collect(files, { note: ignore, tooLarge: ignore, warn: ignore });
  return reason === null ? { ok: true, seconds: (Date.now() - startedAt) / 1_000 } : { ok: false, reason };
}

export function createProcessDriver({ trialFolder }: DriverContext): Required<Driver> {
  return {
    kind: 'process',
    fingerprint: () => Promise.resolve({ state: 'healthy' }),
    run: (request) => completeOutput(request, () => simulate(request, trialFolder)),
    closeIdle: () => Promise.resolve(),
    close: () => Promise.resolve(),
  };
}
