import { execFile } from 'node:child_process';

export interface ProgramResult {
  /** The exit status; null if the program could not be started or was killed by a signal. */
  readonly status: number | null;
  readonly stderr: string;
  /** The error code, such as ENOENT or EACCES, if the program could not be started. */
  readonly code: string | null;
}

export interface ProgramOptions {
  readonly uid?: number;
  readonly gid?: number;
}

/** Runs a short program to completion. Never rejects. */
export function runProgram(command: readonly string[], options: ProgramOptions = {}, input?: string): Promise<ProgramResult> {
  const [program = '', ...args] = command;
  return new Promise((resolve) => {
    const child = execFile(program, args, { ...options, env: serverEnvironment(), windowsHide: true }, (error, _stdout, stderr) => {
      const code = error?.code;
      resolve({
        status: error === null ? 0 : typeof code === 'number' ? code : null,
        stderr,
        code: typeof code === 'string' ? code : null,
      });
    });
    if (input !== undefined) child.stdin?.on('error', () => {}).end(input);
  });
}

/** Our environment without the variables that affect PostgreSQL's programs, and with English messages. */
export function serverEnvironment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !/^(PG|LC_|LANG)/.test(name) && name !== 'DATABASE_URL');
  return { ...Object.fromEntries(kept), LC_ALL: 'C' };
}
