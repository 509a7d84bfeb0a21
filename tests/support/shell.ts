import { spawn } from 'node:child_process';
import { once } from 'node:events';

import { waitUntil } from './wait-until.ts';

const ENDED = /\[exit code (\d+)\]\n$/;
/** A command may wait for the build of an environment. */
const COMMAND_MS = 400_000;

/** A bash that keeps its variables from one command to the next, like a user's terminal. */
export interface Shell {
  /** `output` has stdout and stderr. */
  run(command: string): Promise<{ code: number; output: string }>;
  /** Replaces the shell with a server, and returns its output as soon as that contains `ready`. */
  serve(command: string, ready: string): Promise<string>;
  /** Stops the shell and its command. */
  end(): Promise<void>;
}

/** @param bash the command that starts the shell */
export function openShell(cwd: string, env: NodeJS.ProcessEnv, [program, ...args]: readonly [string, ...string[]] = ['bash']): Shell {
  const child = spawn(program, args, { cwd, env, stdio: ['pipe', 'pipe', 'inherit'], detached: true });
  const closed = once(child, 'close');
  const isRunning = (): boolean => child.exitCode === null && child.signalCode === null;
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => void (output += text));

  async function type(line: string, isDone: () => boolean): Promise<void> {
    output = '';
    child.stdin.write(`${line}\n`);
    await waitUntil(`this has run: ${line}`, () => isDone() || !isRunning(), COMMAND_MS);
    if (!isDone()) throw new Error(`${line} has ended the shell:\n${output}`);
  }

  return {
    async run(command) {
      await type(`{ ${command}\n} < /dev/null 2>&1; echo "[exit code $?]"`, () => ENDED.test(output));
      return { code: Number(ENDED.exec(output)?.[1]), output: output.replace(ENDED, '') };
    },
    async serve(command, ready) {
      await type(`exec ${command} < /dev/null 2>&1`, () => output.includes(ready));
      return output;
    },
    async end() {
      if (child.pid !== undefined && isRunning()) process.kill(-child.pid, 'SIGTERM');
      await closed;
    },
  };
}
