import { isDeepStrictEqual } from 'node:util';

import { WAITS_FOR_ADMIN } from '#bin/commands/agent/system-agent.ts';
import { messageOf } from '#runtime/errors.ts';

import { type Settings, splitOptions } from './settings.ts';

/**
 * Does for the MSI what the systemd unit and its `prepare` script do for the Debian package:
 *
 *   enrolling ──enrolled──▶ running ──the agent ends──▶ waiting ──RETRY_MS──▶ enrolling
 *   enrolling ──fails──▶ waiting
 *   enrolling ──needs a token──▶ idle, until the service is restarted
 *   running ──the system's proxy changes──▶ enrolling, once the agent has stopped
 */

const RETRY_MS = 30_000;
const PROXY_POLL_MS = 60_000;

export interface Machine {
  readSettings(): Promise<Settings>;
  eraseToken(): Promise<void>;
  /** The variables for the system's proxy. */
  findProxy(settings: Settings): Promise<Settings>;
  /** Runs the CLI until it ends or the signal has stopped it, and returns its exit code. */
  run(args: readonly string[], variables: Settings, stop: AbortSignal): Promise<number | null>;
  /** Also resolves when the signal aborts. */
  wait(ms: number, stop: AbortSignal): Promise<void>;
  log(text: string): void;
}

/**
 * Resolves when two readings in a row differ from the proxy in use, or the signal aborts. A single reading may differ only because the
 * proxy auto-config script failed to load.
 */
async function untilProxyChanges(machine: Machine, settings: Settings, inUse: Settings, stop: AbortSignal): Promise<void> {
  for (let differing = 0; differing < 2;) {
    await machine.wait(PROXY_POLL_MS, stop);
    if (stop.aborted) return;
    differing = isDeepStrictEqual(await machine.findProxy(settings).catch(() => inUse), inUse) ? 0 : differing + 1;
  }
  machine.log('the proxy of the system has changed, so the agent starts again');
}

async function runOnce(machine: Machine, stopping: AbortSignal): Promise<'waiting' | 'idle' | 'enrolling'> {
  const { CORPGRID_TOKEN = '', ...settings } = await machine.readSettings();
  const options = splitOptions(settings['CORPGRID_OPTIONS'] ?? '');
  const proxy = await machine.findProxy(settings);
  const variables = { ...proxy, ...settings };
  const enrolled = await machine.run(['enrol', '--', ...options], { ...variables, CORPGRID_TOKEN }, stopping);
  if (enrolled !== 0) return enrolled === WAITS_FOR_ADMIN ? 'idle' : 'waiting';
  if (CORPGRID_TOKEN !== '') await machine.eraseToken();
  const over = new AbortController();
  const stop = AbortSignal.any([stopping, over.signal]);
  const agent = machine.run(['agent', '--tied', ...options], variables, stop).then(() => 'waiting' as const);
  const changed = untilProxyChanges(machine, settings, proxy, stop).then(() => 'enrolling' as const);
  const next = await Promise.race([agent, changed]).finally(() => over.abort());
  await agent;
  return next;
}

/** Resolves when the signal has stopped the agent, or the machine is idle. Never rejects. */
export async function supervise(machine: Machine, stopping: AbortSignal): Promise<void> {
  while (!stopping.aborted) {
    const next = await runOnce(machine, stopping).catch((error: unknown) => {
      machine.log(`corpgrid: ${messageOf(error)}`);
      return 'waiting';
    });
    if (next === 'idle') return;
    if (next === 'waiting') await machine.wait(RETRY_MS, stopping);
  }
}
