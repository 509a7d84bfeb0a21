import { Writable } from 'node:stream';

import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { followLogs } from '#sdk/client/read-logs.ts';

import { LogPrinter, safeForTerminal } from './log-printer.ts';
import { note } from './print.ts';

/** The builder's own lines, warnings of uv and npm, and the start of a compilation, which may take minutes. */
const MAIN_LINE = /^(corpgrid: (?!(resolving|compiling|storing|build steps:) )|warning: |npm warn (?!deprecated )| +Building \S+(==| @ ))/;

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

/** Prints the main lines of a build's log as they arrive. If the build fails, the rest follows. */
async function showBuild(client: GridClient, build: string, signal: AbortSignal, beforePrint: () => void): Promise<void> {
  const decoder = new TextDecoder();
  const others: string[] = [];
  let unfinished = '';
  function print(text: string): void {
    beforePrint();
    process.stderr.write(`${safeForTerminal(text)}\n`);
  }
  const output = new Writable({
    write(bytes: Buffer, _encoding, done) {
      const lines = (unfinished + decoder.decode(bytes, { stream: true })).split('\n');
      unfinished = lines.pop() ?? '';
      for (const line of lines) {
        if (MAIN_LINE.test(line)) print(line);
        else if (!/^(corpgrid:|progress) /.test(line)) others.push(line);
      }
      done();
    },
  });
  const printer = new LogPrinter({ labelled: false, inOrder: false, output });
  // The job itself reports a grid that is lost.
  const ended = await followLogs(client, build, { stream: 'stderr', signal }, (entry) => printer.print(entry)).catch(() => undefined);
  if (ended?.state === 'failed') for (const line of [...others, unfinished].filter(Boolean)) print(line);
  beforePrint();
  note(`the build’s full log: corpgrid logs ${shortId(build)} --stderr`);
}

/** `beforePrint` clears the progress line. */
export function createBuildLog(client: GridClient, beforePrint: () => void): BuildLog {
  const stopped = new AbortController();
  /** By the id of the build. A job moves to a new build if the one that it joined cannot start. */
  const following = new Map<string, Promise<void>>();
  return {
    update(job) {
      const build = awaitedBuild(job);
      if (build === undefined || following.has(build)) return;
      following.set(build, showBuild(client, build, stopped.signal, beforePrint));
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
