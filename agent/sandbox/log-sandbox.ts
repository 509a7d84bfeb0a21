import { ownSandboxText } from '#contract/pools/own-sandbox.ts';
import type { Log } from '#runtime/observe/log.ts';

import { areOrphansReaped, NOT_REAPED } from './bubblewrap/orphans.ts';
import { type FoundSandbox, UNWATCHED } from './sandbox-problem.ts';

/** Logs the grade of this machine's sandbox, and what prevents a better one. */
export function logSandbox({ sandbox: { grade, takesPrograms, own }, problem, imageProblem, watchProblem }: FoundSandbox, log: Log): void {
  if (own !== undefined)
    log.warn({ grade: 'own', ...problem }, `the sandbox has the grade ${ownSandboxText({ ...own, serves: 'tenant' })}`);
  else if (problem === undefined) log.info({ grade }, 'jobs run in the operating system’s sandbox');
  else if (grade === 'weak') log.warn({ grade, ...problem }, 'jobs are confined only by WebAssembly and Node’s permission model');
  else if (takesPrograms) log.warn({ grade, ...problem }, 'jobs run in the operating system’s sandbox, but without a cgroup');
  else log.warn({ grade, ...problem }, 'jobs run in the operating system’s sandbox, but native programs cannot run');
  if (imageProblem !== undefined) log.info({ ...imageProblem }, 'jobs with a container image cannot run on this machine');
  if (watchProblem !== undefined) log.warn({ ...watchProblem }, UNWATCHED);
  if (grade !== 'weak' && process.platform === 'linux') void warnOfOrphans(log);
}

/** The check takes seconds, so nothing waits for it. */
async function warnOfOrphans(log: Log): Promise<void> {
  const areReaped = await areOrphansReaped({ ref: false }).catch(() => true);
  if (!areReaped) log.warn(NOT_REAPED, 'this container needs an init');
}
