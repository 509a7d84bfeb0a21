import type { Command } from 'commander';

import { attachProcess, terminalSize } from '#bin/terminal/attach-process.ts';
import { note, onOneLine, printJson } from '#bin/terminal/print.ts';
import { MAX_SHARDS } from '#contract/primitives.ts';
import { withFetch } from '#sdk/client/grid-client.ts';
import { openExec } from '#sdk/client/open-exec.ts';
import { CHOOSER_BY_ACTION, findJob, newest } from '#sdk/client/find-one.ts';

import { repeated, withGrid } from './job-commands.ts';
import { interruptible } from '../interruptible.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

type ExecOptions = GridOptions & { readonly shard?: string; readonly publish?: readonly string[] };

/** The exit code of a process that SIGPIPE has ended. */
const CLOSED_PIPE = 141;

export function execCommand(program: Command): void {
  const command = program
    .command('exec')
    .usage('[options] JOB [-- COMMAND [ARG...]]')
    .argument('<job>', 'id or name of a running job')
    .argument('[command...]', 'the program and its arguments (default: a shell)')
    .description('run a command or a shell in the sandbox of a running shard, and exit with its exit code')
    .showHelpAfterError('(the command comes after --; --help shows the options)')
    .option('--shard <n>', 'the shard to enter (default: the first one that is running)')
    .option('--publish <[local:]port>', 'instead of a command, make this port of the shard available on 127.0.0.1; repeatable', repeated);
  withGrid(command).action((job: string, words: string[], options: ExecOptions) => {
    // Otherwise an option of the command could be taken for an option of `exec`.
    if (words.length > 0 && program.args.at(-words.length - 1) !== '--') command.error(`error: unexpected before --: ${words[0]}`);
    if (words.length > 0 && options.publish !== undefined) command.error('error: --publish takes no command; run that in a second `exec`');
    return exec(job, words, options);
  });
}

async function exec(given: string, words: string[], options: ExecOptions): Promise<void> {
  const shard = options.shard === undefined ? undefined : parseWhole(options.shard, '--shard', 0, MAX_SHARDS);
  // `fetch` keeps its connection between keystrokes.
  const client = clientOf(options, withFetch);
  const job = await findJob(client, given, (jobs) => CHOOSER_BY_ACTION.cancel(jobs) ?? newest(jobs), note);
  if (options.publish !== undefined) return (await import('./exec-publish.ts')).execPublish(client, job, options.publish, shard, options);
  const terminal = options.json === true ? undefined : terminalSize();
  await interruptible(async (signal) => {
    const session = await openExec(client, job, { shard, terminal, command: words });
    const { deviceName, runsAgain } = session;
    const effect = runsAgain ? 'this attempt does not count, and the shard runs again' : 'its result is marked as entered';
    if (process.stderr.isTTY) note(onOneLine(`entered shard ${session.shard} on ${deviceName}; ${effect}`));
    const kept: Record<'stdout' | 'stderr', Uint8Array[]> = { stdout: [], stderr: [] };
    const exitCode = await attachProcess(
      session,
      terminal !== undefined,
      signal,
      options.json ? (to, bytes) => kept[to].push(bytes) : undefined,
    ).catch((error: NodeJS.ErrnoException) => (error.code === 'EPIPE' ? CLOSED_PIPE : Promise.reject(error)));
    const [stdout, stderr] = [kept.stdout, kept.stderr].map((parts) => Buffer.concat(parts).toString());
    if (options.json) printJson({ job, shard: session.shard, deviceName, runsAgain, exitCode, stdout, stderr });
    process.exitCode = exitCode;
  });
}
