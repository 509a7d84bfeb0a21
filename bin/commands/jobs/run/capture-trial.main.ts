import { homedir, totalmem } from 'node:os';
import path from 'node:path';
import { json } from 'node:stream/consumers';

import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { installForSandbox } from '#bin/commands/agent/install-for-sandbox.ts';
import { captureIn } from '#contract/environments/capture.ts';
import type { Limits } from '#contract/jobs/spec/limits.ts';
import { MIB } from '#contract/primitives.ts';
import { messageOf } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { SecretFiles } from '#sdk/client/capture/secret-files.ts';
import { TrialObserver } from '#sdk/client/capture/trial-observer.ts';
import { UserDisk } from '#sdk/client/capture/user-disk.ts';
import type { TrialOrder, TrialResult } from '#sdk/client/capture/capture-host.ts';

import type { ShardFiles } from './local-files.ts';

/**
 * Runs a trial in a sandbox that has this machine's own files. It reads a `TrialRequest` as JSON, and prints a
 * `TrialResult`. If the trial cannot run, it prints the reason to stderr and exits with 1.
 */

export interface TrialRequest extends ShardFiles, Omit<TrialOrder, 'shard'> {
  readonly command: Pick<PreparedProcess, 'argv' | 'env' | 'okExitCodes' | 'cores' | 'gpus'>;
  readonly limits: Limits;
  /** For the sandbox's files. */
  readonly folder: string;
}

/** A trial that has lacked entries or writable folders is repeated with them, until it has asked for this many. */
const MAX_WANTED = 8;
const QUIET_SECONDS = 3;

async function runTrial(request: TrialRequest, wanted: readonly string[] = []): Promise<TrialResult> {
  const { command, layers, inputPath, limits, folder, seconds = Infinity, named, exclude, awaited } = request;
  const { sandbox, problem } = await findSandbox({ installForSandbox, own: 'fallback' });
  if (sandbox.overlays === undefined || sandbox.layouts?.includes('root') !== true)
    throw new Error(problem?.reason ?? 'it lacks the full sandbox');
  const overlayProblem = await sandbox.overlays.problemIn(folder);
  if (overlayProblem !== null) throw new Error(overlayProblem);
  const { workdir = process.cwd(), home = homedir() } = captureIn(command.env) ?? {};
  const observer = new TrialObserver(new SecretFiles([], named), new UserDisk(workdir, home, [], undefined, exclude), wanted, awaited);
  const quiet = new AbortController();
  const counts: (number | undefined)[] = [];
  const timer = setInterval(() => {
    const count = awaited && observer.countWith(awaited);
    counts.push(count);
    // A program that took long to reach its last path may as well work in long steps.
    const since = counts.indexOf(count);
    if (count && counts.length - since > Math.max(QUIET_SECONDS, 2 * since)) quiet.abort();
  }, 1000);
  const driver = createProcessDriver({ host: realHost(), sandbox, gpus: gpuAccess(), trialFolder: folder });
  const result = await driver.run({
    modulePath: '',
    args: [],
    inputPath,
    outputPath: path.join(folder, `output-${wanted.length}`),
    // On the grid, a shard that runs out of memory gets more.
    limits: { ...limits, timeoutSeconds: Math.min(seconds, limits.timeoutSeconds), memoryMiB: Math.floor(totalmem() / MIB) },
    process: { ...command, layers, record: () => undefined, trial: observer },
    signal: quiet.signal,
  });
  clearInterval(timer);
  await driver.close();
  if (quiet.signal.aborted) return { ...observer.findings, wasCut: true };
  if (!result.ok && result.machineFailed === true) throw new Error(result.reason);
  const left = Math.floor(seconds - (result.seconds ?? 0));
  const lacked = observer.lacked(!result.ok);
  if (lacked.length > 0 && wanted.length < MAX_WANTED && left >= seconds / 2)
    return runTrial({ ...request, seconds: left }, [...wanted, ...lacked]);
  const wasCut = !result.ok && (result.seconds ?? 0) >= seconds;
  return { ...observer.findings, wasCut, ...(!result.ok && !wasCut && { failure: result.reason }) };
}

try {
  process.stdout.write(JSON.stringify(await runTrial((await json(process.stdin)) as TrialRequest)));
} catch (error) {
  process.stderr.write(`${messageOf(error)}\n`);
  process.exitCode = 1;
}
