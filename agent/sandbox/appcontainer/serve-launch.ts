import { readSync, writeSync } from 'node:fs';

import { loadWin32, type Win32, Win32Error } from '#runtime/os/windows/win32.ts';

import { type Attribute, type JobPlan, type JobReport, runInJob } from './job-process.ts';

/**
 * The launcher's end of its link to the agent: a pipe on descriptor 3. The agent sends one line of JSON when the container is ready, and the
 * launcher answers with a line for each report. The program does not inherit the pipe.
 */

export const LINK = 3;
/** The prefix of the launcher's own messages on stderr. */
export const REFUSAL = 'appcontainer: ';

export type LaunchOrder =
  | { readonly container: string; readonly capability?: string | undefined; readonly plan: JobPlan }
  | { readonly error: string };
/** `code`: the error of `CreateProcessW`, if that is what failed. */
export type LaunchReport = JobReport | { readonly type: 'failed'; readonly reason: string; readonly code: number | null };

function readLine(): string {
  const chunks: Buffer[] = [];
  while (chunks.at(-1)?.at(-1) !== 0x0a) {
    const chunk = Buffer.alloc(64 * 1024);
    const size = readSync(LINK, chunk);
    if (size === 0) throw new Error('the agent closed the link');
    chunks.push(chunk.subarray(0, size));
  }
  return Buffer.concat(chunks).toString();
}

/** Runs the ordered program, and returns the exit code for the launcher. `confine` gives the attributes that put a process into a container. */
export function serveLaunch(confine: (win32: Win32, container: string, capability?: string) => Attribute[]): number {
  const report = (message: LaunchReport): void => void writeSync(LINK, `${JSON.stringify(message)}\n`);
  // A launcher whose stdin is a file shares the agent's console. Ctrl-C there is for the agent, which then ends the attempt itself.
  for (const signal of ['SIGINT', 'SIGBREAK']) process.on(signal, () => undefined);
  try {
    const win32 = loadWin32();
    const order = JSON.parse(readLine()) as LaunchOrder;
    if ('error' in order) throw new Error(order.error);
    return runInJob(win32, order.plan, confine(win32, order.container, order.capability), report);
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    writeSync(2, `${REFUSAL}${reason}\n`);
    report({ type: 'failed', reason, code: error instanceof Win32Error && reason.startsWith('CreateProcessW') ? error.code : null });
    return 1;
  }
}
