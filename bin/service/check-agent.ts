import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';

import { GridError } from '#runtime/errors.ts';

import { nodeFlags } from '../launcher/node-flags.js';

/** What `corpgrid agent --check` prints once it is connected. During an update the old release looks for it, so it must not change. */
export const CHECK_PASSED = 'connected to the grid';

export interface AgentCheck {
  /** The CLI to run. */
  readonly entry: string;
  readonly args: readonly string[];
  readonly token?: string | undefined;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
  /** Receives the lines with which the agent reports that it installs its sandbox. */
  readonly onInstalling?: (line: string) => void;
}

const INSTALLING = /^(Installing | {2}still )/;

/**
 * Runs `corpgrid agent --check` in a process of its own, which enrols the machine if necessary. Returns the line that it printed, and
 * below that its warning if it runs no commands. The time limit starts again at each report of an installation.
 *
 * @throws GridError UNREACHABLE, BAD_CONFIGURATION or CONFLICT with the agent's reason, by its exit code
 */
export async function checkAgent({ entry, args, token, timeoutMs, signal, onInstalling }: AgentCheck): Promise<string> {
  const command = ['agent', ...args, '--check', '--tied', '--log', 'warn'];
  const child = spawn(process.execPath, [...nodeFlags(command), entry, ...command], {
    env: { ...process.env, ...(token !== undefined && { CORPGRID_TOKEN: token }) },
    windowsHide: true,
  });
  const timer = new AbortController();
  const timeout = timer.signal;
  const limit = setTimeout(() => timer.abort(), timeoutMs);
  let stderr = '';
  createInterface({ input: child.stderr }).on('line', (line) => {
    stderr += `${line}\n`;
    if (!INSTALLING.test(line)) return;
    limit.refresh();
    onInstalling?.(line);
  });
  const kill = (): void => void child.kill('SIGKILL');
  const ending = AbortSignal.any([timeout, ...(signal === undefined ? [] : [signal])]);
  ending.addEventListener('abort', kill);
  if (ending.aborted) kill();
  const [stdout, [code]] = await Promise.all([text(child.stdout), once(child, 'exit'), once(child.stderr, 'close')]).finally(() => {
    clearTimeout(limit);
    ending.removeEventListener('abort', kill);
    child.stdin.destroy();
  });
  const lines = stdout.split('\n').filter(Boolean);
  const passed = lines.find((line) => line.endsWith(CHECK_PASSED));
  if (code === 0 && passed !== undefined) return [passed, ...lines.filter((line) => line !== passed)].join('\n');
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
