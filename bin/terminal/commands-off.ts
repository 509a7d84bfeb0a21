import type { SandboxProblem } from '#agent/sandbox/sandbox-problem.ts';

/** Tells the user who starts an agent that it will run no commands. @param started what must be started again after the fix */
export function commandsOffText(problem: SandboxProblem | undefined, started: string): string {
  const cause = `Commands and functions are off on this machine, because they run only in a sandbox: ${problem?.reason}`;
  if (problem?.fix === undefined) return cause;
  return `${cause}\n  fix: ${problem.fix}\n  Then start ${started} again. Models and WebAssembly jobs work without that.`;
}
