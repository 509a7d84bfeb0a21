import type { Driver } from '#agent/drivers/driver.ts';

import { type Command, type Finished, runCommand } from './run-command.ts';

/** Commands that exceed a limit. Each is bounded by itself, so it is harmless even if the limit does not hold. */

const MEMORY = 'the program exceeded its memory limit of 64 MiB: raise it with --memory or limits.memoryMiB';
const PROCESSES = 'the program exceeded its limit of 16 processes and threads: raise it with --processes or limits.processes';
const SCRATCH = 'the program exceeded its scratch limit of 8 MiB: raise it with --scratch or limits.scratchMiB';
const OUTPUT = 'the program exceeded its output limit of 1 MiB: raise it with --max-output or limits.outputMiB';

const limits = { memoryMiB: 64, processes: 16, scratchMiB: 8, timeoutSeconds: 120 };
/** Takes 40 MiB, and then runs the Perl code. */
const holding = (then: string): string => `perl -e '$x = "x"; $x x= 40 << 20; ${then}'`;
const write = (mebibytes: number): string => `head -c ${mebibytes}M /dev/zero`;

/** A reason of null means that the command must succeed. */
export const LIMIT_CASES: readonly (readonly [name: string, command: Command, reason: string | null])[] = (
  [
    ['a shell that starts too many processes', { run: 'for n in $(seq 40); do sleep 100 & done; wait' }, PROCESSES],
    ['a program that ignores refused forks', { run: ['perl', '-e', 'for (1 .. 40) { (fork // 1) or last } sleep 100'] }, PROCESSES],
    ['as many processes as allowed', { run: 'for n in 1 2 3 4 5 6 7 8 9 a b c d e f; do sleep 0.3 & done; wait' }, null],
    ['processes that take too much memory together', { run: `for n in 1 2 3; do ${holding('sleep 100')} & done; wait` }, MEMORY],
    ['too much in /dev/shm', { run: `${write(100)} >/dev/shm/file; true`, limits: { scratchMiB: 200 } }, MEMORY],
    ['forks that share their memory', { run: holding('fork; fork; select undef, undef, undef, 0.3; 1 while wait > 0') }, null],
    ['one file that is too large, and an ignored error', { run: `${write(32)} >file; true` }, SCRATCH],
    ['too much in the working directory and /tmp together', { run: `${write(5)} >file; ${write(5)} >/tmp/file; sleep 100` }, SCRATCH],
    ['too much in deleted files', { run: `exec 3>a 4>b; rm a b; ${write(5)} >&3; ${write(5)} >&4; sleep 100` }, SCRATCH],
    [
      'too many files',
      { run: ['perl', '-e', 'open my $file, ">", $_ for 1 .. 4500'] },
      'the program created more than the 4096 files and folders that its scratch limit of 8 MiB allows: raise it with --scratch or limits.scratchMiB',
    ],
    [
      'a flood of log lines',
      { run: `yes | head -c 300M >&2` },
      'the program exceeded its log limit of 256 MiB: print less, or raise it with --max-output or limits.outputMiB',
    ],
    ['a command whose output just fits', { run: write(1) }, null],
    ['a command whose output is too large', { run: `${write(1)}; echo` }, OUTPUT],
    ['a module whose output is too large', { module: `#!/bin/sh\n${write(1)}; echo; sleep 100` }, OUTPUT],
    [
      'a program that runs too long',
      { run: 'sleep 100', limits: { timeoutSeconds: 1 } },
      'the program exceeded its time limit of 1 s: raise it with --time or limits.timeoutSeconds',
    ],
    ['a daemon that is left behind', { run: `(setsid sh -c 'trap "" TERM HUP; exec sleep 100' &); (sleep 0.1; echo late) &` }, null],
    ['folders without any permissions', { module: '#!/bin/sh\nmkdir -p a/b; touch a/b/c; chmod 0 a/b a /dev/stdout; echo done' }, null],
  ] satisfies [string, Command, string | null][]
).map(([name, command, reason]) => [name, { job: 'limits', ...command, limits: { ...limits, ...(command as Command).limits } }, reason]);

/** Runs the cases one after the other, and returns how each ended, by name, with its texts shortened. */
export async function runLimitCases(driver: Driver, folder: string): Promise<Record<string, Finished>> {
  const ended: Record<string, Finished> = {};
  for (const [name, command] of LIMIT_CASES) {
    const { result, output, stderr } = await runCommand(driver, folder, command);
    ended[name] = { result, output: output?.slice(0, 20) ?? null, stdout: '', stderr: stderr.slice(0, 200) };
  }
  return ended;
}

/** What `runLimitCases` must return for a case with this reason. */
export function expectedEnd(reason: string | null): object {
  return reason === null ? { result: { ok: true } } : { result: { ok: false, reason, machineFailed: false }, output: null };
}
