import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { EXIT, note, printJson } from '#bin/terminal/print.ts';
import { MAX_MACHINES, type PoolScale } from '#contract/api/pools.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { connectionOf } from '#sdk/client/credentials.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';

import { clientOf, type GridOptions, parseWhole } from '../settings.ts';
import { untilStopped } from '../until-stopped.ts';
import { addressForOthers } from './address-for-others.ts';

export interface AutoscaleOptions extends GridOptions {
  readonly max: string;
  readonly startTimeout: string;
}

const POLL_MS = 1_000;
const BACKOFF = { minMs: 5_000, maxMs: 900_000 };
/** A command that fails after this time, and whose machine has enrolled, was cancelled or timed out. It causes no backoff. */
const MIN_HEALTHY_RUN_MS = 60_000;
const OUTPUT_BYTES = 4_096;
/** Trying again does not help with these errors. */
const PERMANENT_ERROR_CODES = new Set(['UNAUTHENTICATED', 'FORBIDDEN', 'NOT_FOUND', 'BAD_REQUEST', 'CLIENT_OUTDATED']);

const logLine = (text: string): void => note(`${new Date().toISOString()} ${text}`);

/**
 * The command may last as long as its machine, as `sbatch --wait` does. It outlives the autoscaler, so it writes to a file instead of a
 * pipe.
 */
async function runCommand(
  [program = '', ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<{ failure?: string; output: string }> {
  const name = path.join(tmpdir(), `corpgrid-autoscale-${randomUUID()}.log`);
  await using log = await open(name, 'ax+', 0o600);
  // The open descriptor keeps the file usable, and nothing is left behind.
  await rm(name);
  const child = spawn(program, args, { env, stdio: ['ignore', log.fd, log.fd], detached: true, windowsHide: true });
  child.unref();
  const [code, signal] = await once(child, 'exit');
  const { buffer, bytesRead } = await log.read(
    Buffer.alloc(OUTPUT_BYTES),
    0,
    OUTPUT_BYTES,
    Math.max(0, (await log.stat()).size - OUTPUT_BYTES),
  );
  return { ...(code !== 0 && { failure: signal ?? `exit code ${code}` }), output: buffer.toString('utf8', 0, bytesRead).trimEnd() };
}

function scaleText({ demand, machines, requested, unserved }: PoolScale): string {
  const rest =
    unserved === 0 ? '' : `; these machines cannot serve ${unserved} of the waiting jobs and models (\`corpgrid jobs\` says why)`;
  return `${demand > 0 ? 'work is waiting' : 'no demand'}: ${machines} running, ${requested} requested${rest}`;
}

/** Requests one machine at a time, so that a broken command fails once before it backs off. */
export async function autoscale(pool: string, command: readonly string[], options: AutoscaleOptions): Promise<void> {
  const max = parseWhole(options.max, '--max', 1, MAX_MACHINES);
  const ttlSeconds = parseSeconds(options.startTimeout, '--start-timeout', 30);
  const client = clientOf(options);
  const { url, key } = connectionOf(options);
  const run = randomUUID();
  let scale = await client.autoscalePool(pool, { run, max, isFailing: false });
  const envWithoutKey = Object.fromEntries(Object.entries(process.env).filter(([, value]) => key === undefined || !value?.includes(key)));
  /** The tokens of failed commands, with the times of their requests. They count against `--max` until the grid has revoked them. */
  const failed = new Map<string, number>();
  let failures = 0;
  let failedAt = 0;
  let retryAt = 0;
  let shown = '';
  const logIfChanged = (text: string): void => void (text !== shown && logLine((shown = text)));

  async function request(): Promise<void> {
    const { id, token, ...pins } = await client.createPoolToken(pool, { max, ttlSeconds });
    const { reachable, pin } = await addressForOthers(options, url, pins);
    if (reachable === null) logLine('only this machine can reach the grid; for other machines, start it with --listen 0.0.0.0');
    const requestedAt = performance.now();
    const grid = { CORPGRID_URL: reachable ?? url, CORPGRID_PIN: pin ?? '', CORPGRID_TOKEN: token };
    logLine(`requesting a machine with the token ${id}`);
    const ended = runCommand(command, { ...envWithoutKey, ...grid, CORPGRID_CREDENTIALS: 'none' })
      .catch((error: unknown) => ({ failure: `it cannot be started; check its name and PATH (${messageOf(error)})`, output: '' }))
      .then(({ failure, output }) => {
        if (failure === undefined) failures = 0;
        else logLine(`the command for the token ${id} failed: ${failure}`);
        if (failure !== undefined) failed.set(id, requestedAt);
        if (output !== '') note(output.replaceAll(token, '(the token)'));
      });
    await Promise.race([ended, sleep(POLL_MS)]);
  }

  async function revokeFailedTokens(): Promise<void> {
    for (const [id, requestedAt] of failed) {
      const isBroken = (await client.revokePoolToken(pool, id)).revoked || performance.now() - requestedAt < MIN_HEALTHY_RUN_MS;
      // Machines that fail together, as when their queue is cancelled, count once.
      if (isBroken && requestedAt > failedAt) {
        failedAt = performance.now();
        const waitMs = backoffMs(++failures, BACKOFF);
        retryAt = failedAt + waitMs;
        logLine(`the next machine is requested in ${waitMs / 1_000} s at the earliest`);
      }
      failed.delete(id);
    }
  }

  async function step(): Promise<boolean> {
    await revokeFailedTokens();
    const { machines } = scale;
    scale = await client.autoscalePool(pool, { run, max, isFailing: failures > 0 });
    if (scale.machines > machines) failures = 0;
    logIfChanged(scaleText(scale));
    if (scale.wanted === 0 || performance.now() < retryAt) return false;
    await request();
    return true;
  }

  let signal: string | undefined;
  void untilStopped().stopped.then((by) => (signal = by));
  for (let isStopped = false; !isStopped; isStopped = signal !== undefined) {
    const hasRequested = await step().catch((error: unknown) => {
      if (error instanceof GridError && PERMANENT_ERROR_CODES.has(error.code)) throw error;
      logIfChanged(`${messageOf(error)}; trying again`);
    });
    if (hasRequested !== true) await sleep(POLL_MS);
  }
  await revokeFailedTokens();
  if (options.json) printJson(scale);
  process.exitCode = signal === 'SIGINT' ? EXIT.interrupted : EXIT.done;
}
