import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';

import { GridError } from '#runtime/errors.ts';

import { nodeFlags } from '../launcher/node-flags.js';

/** What `corpgrid agent --check` prints once it is connected. Releases check each other by it, so it must not change. */
export const CHECK_PASSED = 'connected to the grid';

export interface AgentCheck {
  /** The CLI to run. */
  readonly entry: string;
  readonly args: readonly string[];
  readonly token?: string | undefined;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/**
 * Runs `corpgrid agent --check` in a process of its own, which enrols the machine if necessary. Returns the line that it printed.
 *
 * @throws GridError UNREACHABLE, BAD_CONFIGURATION or CONFLICT with the agent's reason, by its exit code
 */
export async function checkAgent({ entry, args, token, timeoutMs, signal }: AgentCheck): Promise<string> {
  const command = ['agent', ...args, '--check', '--tied', '--log', 'warn'];
  const child = spawn(process.execPath, [...nodeFlags(command), entry, ...command], {
    env: { ...process.env, ...(token !== undefined && { CORPGRID_TOKEN: token }) },
    windowsHide: true,
  });
  const timeout = AbortSignal.timeout(timeoutMs);
  const kill = (): void => void child.kill('SIGKILL');
  const ending = AbortSignal.any([timeout, ...(signal === undefined ? [] : [signal])]);
  ending.addEventListener('abort', kill);
  if (ending.aborted) kill();
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]).finally(() => {
    ending.removeEventListener('abort', kill);
    child.stdin.destroy();
  });
  const passed = stdout.split('\n').find((line) => line.endsWith(CHECK_PASSED));
  if (code === 0 && passed !== undefined) return passed;
  if (timeout.aborted) throw new GridError('UNREACHABLE', `the agent did not connect within ${timeoutMs / 1_000} s${lastWarning(stderr)}`);
  const message =
    /^corpgrid: (.*)$/m.exec(stderr)?.[1] ?? /^\w*Error\b.*$/m.exec(stderr)?.[0] ?? `the agent exited (${code}) without connecting`;
  const fix = /^ {2}fix: (.*)$/m.exec(stderr)?.[1];
  throw new GridError(
    code === 3 ? 'UNREACHABLE' : code === 2 ? 'BAD_CONFIGURATION' : 'CONFLICT',
    message,
    fix === undefined ? {} : { fix },
  );
}

/** The `reason` of the last entry in the agent's JSON log that has one. */
function lastWarning(log: string): string {
  const reason = [...log.matchAll(/"reason":("(?:[^"\\]|\\.)*")/g)].at(-1)?.[1];
  return reason === undefined ? '' : `: ${String(JSON.parse(reason))}`;
}
