import { CommanderError } from 'commander';

import { pathFix } from '#bin/advice/foreign-paths.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { messageOf } from '#runtime/errors.ts';
import { useProxy } from '#runtime/net/proxy.ts';
import { isOutOfSpace } from '#runtime/os/disk-space.ts';

import { EXIT, exitCodeOf, printError } from './print.ts';

/** Fields that name files. Their errors have no cause if a pattern matches nothing, or the name is not that of a file. */
const FILE_FIELDS: ReadonlySet<string | undefined> = new Set(['shards.each', 'shards.files.include', 'file', 'source', 'module']);

/** An error is the cause of those that name its flag or its step. */
function isAboutMissingFile(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  if (Refusal.is(error) && FILE_FIELDS.has(error.path)) return true;
  return (error as NodeJS.ErrnoException).code === 'ENOENT' || isAboutMissingFile(error.cause);
}

/** Runs a command line, prints its failure and sets the exit code. */
export async function runCli(run: () => Promise<unknown>): Promise<void> {
  let writeError: unknown;
  // A reader such as `head` may close the pipe early, and a terminal may hang up. The command continues, and its exit code still counts.
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (writeError !== undefined || error.code === 'EPIPE' || (error.code === 'EIO' && stream.isTTY)) return;
      writeError = error;
      const fix = isOutOfSpace(error) ? 'free space there, or redirect it to another disk' : 'redirect it to another place';
      if (stream === process.stdout) process.stderr.write(`corpgrid: cannot write the standard output: ${error.message}\n  fix: ${fix}\n`);
      // The command still cleans up, but it must not succeed with a part of its output.
      process.once('exit', () => void (process.exitCode ||= EXIT.failed));
    });
  }
  useProxy(process.env, (warning) => void process.stderr.write(`corpgrid: ${warning}\n`));
  try {
    await run();
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? EXIT.done : EXIT.usage;
      return;
    }
    const needsPathFix = exitCodeOf(error) === EXIT.usage && isAboutMissingFile(error);
    if (error !== writeError) printError(error, needsPathFix ? pathFix(messageOf(error), process.argv.slice(2)) : undefined);
    process.exitCode = exitCodeOf(error);
  }
}
