import type { JobSummary } from '#contract/api/live.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { followLogs } from '#sdk/client/read-logs.ts';

import { LogPrinter } from './log-printer.ts';

/** Shows on stderr what the build that a job waits for is doing. */
export interface BuildLog {
  /** Starts to follow the job's build, once it waits for one. */
  update(job: JobSummary): void;
  /** With `finish`, the rest of the log is printed first. Never rejects. */
  end(how: 'finish' | 'stop'): Promise<void>;
}

/** The id of the build that the job waits for. */
export function awaitedBuild({ state, environment }: JobSummary): string | undefined {
  return state === 'queued' && environment?.hash === undefined ? environment?.build : undefined;
}

/** `beforePrint` clears the progress line. */
export function createBuildLog(client: GridClient, beforePrint: () => void): BuildLog {
  const stopped = new AbortController();
  const printer = new LogPrinter({ labelled: false, inOrder: false, output: process.stderr });
  /** By the id of the build. A job moves to a new build if the one that it joined cannot start. */
  const following = new Map<string, Promise<void>>();
  return {
    update(job) {
      const build = awaitedBuild(job);
      if (build === undefined || following.has(build)) return;
      // The job itself reports a build that fails or a grid that is lost.
      const followed = followLogs(client, build, { stream: 'stderr', signal: stopped.signal }, (entry) => {
        beforePrint();
        return printer.print(entry);
      }).catch(() => undefined);
      following.set(build, followed);
    },
    async end(how) {
      const timer = setTimeout(() => stopped.abort(), how === 'finish' ? LAST_LINES_MS : 0);
      await Promise.all(following.values());
      clearTimeout(timer);
    },
  };
}

/** A job that is cancelled leaves its build running, so the end of the log is not awaited for longer. */
const LAST_LINES_MS = 2_000;
