import type { FoundSandbox } from '#agent/sandbox/sandbox-problem.ts';
import { type OwnSandbox, ownSandboxText } from '#contract/pools/own-sandbox.ts';

/** Tells the user who starts an agent that it lacks the full sandbox, and what follows from that. */
export function sandboxNotice({ sandbox: { own }, problem }: FoundSandbox, serves: OwnSandbox['serves']): string {
  const again = `Then start ${serves === 'admins' ? 'CorpGrid' : 'the agent'} again.`;
  if (own !== undefined) {
    const fix = problem?.fix === undefined ? '' : `\n  To get it, ${problem.fix}\n  ${again}`;
    const cause = problem === undefined ? '' : `\n  The full sandbox does not work: ${problem.reason}${fix}`;
    return `Commands and functions use the sandbox grade ${ownSandboxText({ ...own, serves })}.${cause}`;
  }
  const cause = `Commands and functions are off on this machine, because they run only in a sandbox: ${problem?.reason}`;
  if (problem?.fix === undefined) return cause;
  return `${cause}\n  fix: ${problem.fix}\n  ${again} Models and WebAssembly jobs work without that.`;
}
