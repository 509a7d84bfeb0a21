import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { attachProcess, terminalSize } from '#bin/terminal/attach-process.ts';
import { EXIT, note, printError } from '#bin/terminal/print.ts';
import { execSession } from '#sdk/client/open-exec.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

import type { RunOptions } from './run-options.ts';

/** A shell without a script. */
const INTERACTIVE = /^(\S*\/)?(ba|da|z|k|a)?sh( -[il]+| --(login|norc|noprofile))*$/;

/**
 * Decides when a local run attaches the terminal to the sandbox. If the command is an interactive shell, the shard runs the no-op `-c :` to
 * set up the sandbox, and the shell starts if that succeeds. With `--shell`, a shell starts if the shard fails.
 */
export function planTerminal(typed: readonly string[], { local, shell: isAsked, stdin, jsonl, print }: RunOptions) {
  const isPossible = local === true && process.platform === 'linux' && terminalSize() !== undefined;
  if (isAsked && !isPossible) throw badFlag('--shell', 'it needs --local, Linux and a terminal', 'add --local, or use `corpgrid exec`');
  const isInteractive = isPossible && !stdin && jsonl === undefined && !print && INTERACTIVE.test(typed.join(' '));
  function shell(signal: AbortSignal): PreparedProcess['shell'] {
    return async (sandbox, hasFailed) => {
      if (sandbox.enter === undefined || hasFailed === isInteractive) return;
      if (!isInteractive) note('the shard has failed; this shell has its files as it left them, and `exit` ends it');
      const session = execSession(sandbox.enter({ command: isInteractive ? [...typed] : [], terminal: terminalSize() }));
      const code = await attachProcess(session, true, signal).catch((error: unknown) => signal.aborted || printError(error));
      if (code !== 0) process.exitCode = EXIT.failed;
    };
  }
  return { command: isInteractive ? [typed[0] ?? 'sh', '-c', ':'] : typed, shell: isInteractive || isAsked ? shell : undefined };
}
