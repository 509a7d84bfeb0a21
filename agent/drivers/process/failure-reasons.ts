import type { CommandExit, Observed } from '#agent/sandbox/process-tree.ts';
import type { EnvironmentLayout } from '#contract/environments/built-environment.ts';
import { headlineOf, mapTexts, quoteNote } from '#contract/jobs/failure-words.ts';
import type { LimitName, ShardFailure } from '#contract/jobs/failure.ts';

import type { PreparedAttempt } from '../driver.ts';
import { errorLines } from '../error-lines.ts';
import { exceeded, memoryReason, outputReason, raiseAdvice, timeReason } from '../limit-reasons.ts';
import { oneLine } from '../one-line.ts';
import { MAX_BACKGROUND_SECONDS } from './background-work.ts';
import { architectureLimitIn, causeOf, commandProblem, type HintContext } from './failure-hints.ts';
import { maskText } from './mask-secrets.ts';
import { installable, missingLibraryIn, searchedCommandIn, unknownCommandIn } from './missing-programs.ts';
import { OVERLAY_PROBLEMS } from './overlay-layers.ts';
import type { ProgramLimits } from './program-limits.ts';

/** Why the driver ended a program, or rejects its result. Only `disk` and `diskLimit` are faults of the machine. */
export type Cause = keyof typeof REASONS;

const REASONS = {
  stopped: () => 'stopped',
  time: timeReason,
  memory: memoryReason,
  output: outputReason,
  tasks: ({ processes }) => `the program exceeded its limit of ${processes} processes and threads: ${raiseAdvice('processes', processes)}`,
  scratch: ({ scratchMiB }) => `the program exceeded its scratch limit of ${scratchMiB} MiB: ${raiseAdvice('scratchMiB', scratchMiB)}`,
  files: ({ files, scratchMiB }) =>
    `the program created more than the ${files} files and folders that its scratch limit of ${scratchMiB} MiB allows: ${raiseAdvice('scratchMiB', scratchMiB)}`,
  log: ({ logMiB }) => `the program exceeded its log limit of ${logMiB} MiB: print less, or ${raiseAdvice('outputMiB', logMiB)}`,
  background: () =>
    `a background process was still computing or writing ${MAX_BACKGROUND_SECONDS} s after the program had ended: end the script with "wait", or stop that process`,
  staleFolder: () => OVERLAY_PROBLEMS.staleFolder,
  disk: () => 'the disk of this machine is full',
  diskLimit: () =>
    'its files exceed the disk limit that the user or the pool of this machine has set: reserve the space with resources.diskMiB in a job file',
} satisfies Record<string, (limits: ProgramLimits) => string>;

/** For each cause: the job's limit to raise, and the field of `ProgramLimits` that holds its value, if that field has another name. */
const LIMITS: Partial<Record<Cause, readonly [LimitName, 'logMiB'?]>> = {
  time: ['timeoutSeconds'],
  memory: ['memoryMiB'],
  output: ['outputMiB'],
  log: ['outputMiB', 'logMiB'],
  tasks: ['processes'],
  scratch: ['scratchMiB'],
  files: ['scratchMiB'],
};

export function failureFor(cause: Cause, limits: ProgramLimits): ShardFailure {
  const [name, field] = LIMITS[cause] ?? [];
  return { cause: 'other', message: REASONS[cause](limits), ...(name && exceeded(name, limits[field ?? name])) };
}

/** Passes a failure to `explain`, and returns its reason. Secrets are masked in both. */
export function reportFailure({ process, explain }: PreparedAttempt, failure: ShardFailure | string): string {
  const clean = (text: string): string => oneLine(maskText(text, process?.secrets ?? []));
  if (typeof failure === 'string') return clean(failure);
  explain?.(mapTexts(failure, clean));
  return clean(headlineOf(failure) + quoteNote(failure));
}

const MAX_STDERR_LENGTH = 1000;
const MAX_STDERR_LINES = 3;
/** Java prints this at every start, because the sandbox sets the variable. */
const JAVA_NOTICE = 'Picked up JAVA_TOOL_OPTIONS: ';
/** Node and Java size their heaps by the memory limit (runtime-settings.ts), so they end before they reach it. */
const FULL_HEAP = /JavaScript heap out of memory|OutOfMemoryError: Java heap space/;
const INSTALL_ADVICE =
  process.platform === 'win32'
    ? 'it must be an .exe file of Windows, of a folder below Program Files that is on the PATH, or of the working directory (.\\NAME). Name a batch file with its .bat or .cmd, and put cmd /c before a command such as dir'
    : 'it must be installed on the machine, in /usr/bin or /usr/local/bin';
const IN_ENVIRONMENT: Readonly<Record<EnvironmentLayout, string>> = {
  prefix: 'add its package to the job’s environment',
  root: 'it must be in the job’s image or brought programs, and so must the interpreter in its first line or the loader that it was linked for',
};
const INTERPRETER_ADVICE =
  'the interpreter in its first line, or the loader that it was linked for, must be installed on the machine, in /usr';
/** The exit code with which shells report an unknown command. */
const NOT_FOUND = 127;

/** How to supply a command that was not found. */
function notFound(command: string | undefined, layout: EnvironmentLayout | undefined): { fix: string; missingProgram?: string } {
  const program = installable(command);
  if (layout !== undefined) return { fix: IN_ENVIRONMENT[layout] };
  if (program === undefined) return { fix: INSTALL_ADVICE };
  const cause = program.includes('/') ? 'the machine lacks it, or its sandbox hides that folder' : INSTALL_ADVICE;
  return { fix: `${cause}; the job’s environment can supply it`, missingProgram: program };
}

/** `command` is the first word of the command, or undefined for a module. */
export function startFailure(errno: string, command: string | undefined, context: HintContext = {}): ShardFailure {
  const layout = context.environment?.layout;
  const name = command === undefined ? 'the program' : JSON.stringify(oneLine(command, 200));
  const failure = (message: string): ShardFailure => ({ cause: 'other', message, startError: errno });
  const refused = (why: string): ShardFailure => failure(`${name} cannot be started: ${why}`);
  const missing = (fix: string): ShardFailure => failure(`${command === undefined ? name : `the command ${name}`} was not found: ${fix}`);
  const problem = command !== undefined && (errno === 'ENOENT' || errno === 'EACCES') ? commandProblem(command, context) : null;
  if (problem !== null) return refused(problem);
  if (errno === 'EACCES') return refused('it is not an executable file (chmod +x)');
  if (errno === 'E2BIG')
    return refused('its arguments and variables exceed the limit of the system: pass a pattern or a list in a file instead');
  if (errno !== 'ENOENT') return refused(errno);
  const { fix, ...facts } = notFound(command, layout);
  if (layout === 'root') return missing(fix);
  if (command === undefined) return refused(INTERPRETER_ADVICE);
  if (facts.missingProgram !== undefined || !command.includes('/')) return { ...missing(fix), ...facts };
  if (process.platform !== 'win32')
    return missing(
      'it must be in the working directory or be installed on the machine, in /usr, and so must the interpreter in its first line',
    );
  return command === '/bin/sh' ? failure('Windows has no /bin/sh: give `run` as a list, such as [cmd, /c, dir]') : missing(INSTALL_ADVICE);
}

/** A long line must leave room for the others, and its error may be at either end. */
function withoutMiddle(line: string, _index: number, lines: readonly string[]): string {
  const half = Math.floor(MAX_STDERR_LENGTH / lines.length / 2) - 2;
  return line.length <= 2 * half ? line : `${line.slice(0, half)}…${line.slice(-half)}`.toWellFormed();
}

function lastLines(text: string): string {
  const lines = text.split(/[\r\n]+/).filter((line) => line.trim() !== '' && !line.startsWith(JAVA_NOTICE));
  return oneLine(lines.slice(-MAX_STDERR_LINES).join(' ').slice(-MAX_STDERR_LENGTH), MAX_STDERR_LENGTH);
}

/** Describes the failure of a program that ended by itself. Its stdout is quoted only if it is text, and stderr is empty. */
export function exitFailure(
  exit: CommandExit,
  { stderr, stdout = '', observed = [] }: { readonly stderr: string; readonly stdout?: string; readonly observed?: readonly Observed[] },
  { processes, memoryMiB }: ProgramLimits,
  context: HintContext = {},
): ShardFailure {
  const layout = context.environment?.layout;
  const { code, signal } = exit;
  const last = lastLines(stderr);
  const quoted = last !== '' || stdout.includes('\0') ? stderr : stdout;
  const text = oneLine(errorLines(quoted).map(withoutMiddle).join(' '), MAX_STDERR_LENGTH) || last;
  const failure = (hint: string | null): ShardFailure => ({
    ...(signal === null ? { cause: 'exit', ...(code !== null && { exitCode: code }) } : { cause: 'signal', signal }),
    message: `the program ended with ${signal ?? `exit code ${code}`}${hint === null ? '' : ` (${hint})`}`,
    ...(text !== '' && { quote: { stream: last === '' ? 'stdout' : 'stderr', text } }),
  });
  // The program's stderr can explain a failure, but never decides whether the machine is at fault.
  if (FULL_HEAP.test(stderr)) return { ...failure(null), limit: { name: 'memoryMiB', value: memoryMiB } };
  const missingLibrary = missingLibraryIn(stderr.trimEnd().split('\n').slice(-MAX_STDERR_LINES).join('\n'));
  if (missingLibrary !== undefined) {
    const { program, library } = missingLibrary;
    const needs = `${JSON.stringify(program)} needs the library ${library}`;
    if (layout !== undefined) return failure(`${needs}, which the job’s environment lacks`);
    return { ...failure(`${needs}, which the machine lacks; the job’s environment can supply it`), missingProgram: program };
  }
  const searched = /not found|no such file|ENOENT/i.test(last) ? searchedCommandIn(last, observed) : undefined;
  const isNotFound = searched !== undefined || (code === NOT_FOUND && /not found|no such file/i.test(last));
  const known = causeOf(code, stderr, context) ?? architectureLimitIn(exit, stderr) ?? null;
  const command = (code === NOT_FOUND && isNotFound ? unknownCommandIn(last) : undefined) ?? searched;
  const { fix, ...facts } = notFound(command, layout);
  // For a program in a home folder, `causeOf` would recommend --input, which leaves its libraries behind.
  const isOutsideSandbox = facts.missingProgram?.startsWith('/') === true && commandProblem(facts.missingProgram, context) === null;
  if (known !== null && (!isOutsideSandbox || stderr.includes('\r'))) return failure(known);
  if (isNotFound) return { ...failure(`a command was not found: ${fix}`), ...facts };
  if (!/can(no|')t (fork|start new thread)|fork.*temporarily unavailable|BlockingIOError: \[Errno 11\]/i.test(last)) return failure(null);
  const hint = `it may have reached its limit of ${processes} processes and threads: ${raiseAdvice('processes', processes)}`;
  return { ...failure(hint), limit: { name: 'processes', value: processes } };
}
