import path from 'node:path';

import type { CommandExit } from '#agent/sandbox/process-tree.ts';
import type { EnvironmentLayout } from '#contract/environments/built-environment.ts';
import { shellWord } from '#contract/jobs/command-text.ts';
import { headlineOf, mapTexts, quoteNote } from '#contract/jobs/failure-words.ts';
import type { LimitName, ShardFailure } from '#contract/jobs/failure.ts';

import type { PreparedAttempt } from '../driver.ts';
import { exceeded, memoryReason, outputReason, raiseAdvice, timeReason } from '../limit-reasons.ts';
import { oneLine } from '../one-line.ts';
import { causeOf, commandProblem, type Surroundings } from './failure-hints.ts';
import { maskText } from './mask-secrets.ts';
import type { ProgramLimits } from './program-limits.ts';

/** Why the driver ended a program, or rejects its result. Only `disk` and `diskLimit` are faults of the machine. */
export type Cause = 'stopped' | 'time' | 'memory' | 'tasks' | 'scratch' | 'files' | 'output' | 'log' | 'disk' | 'diskLimit';

const REASONS: Record<Cause, (limits: ProgramLimits) => string> = {
  stopped: () => 'stopped',
  time: timeReason,
  memory: memoryReason,
  output: outputReason,
  tasks: ({ processes }) => `the program exceeded its limit of ${processes} processes and threads: ${raiseAdvice('processes', processes)}`,
  scratch: ({ scratchMiB }) => `the program exceeded its scratch limit of ${scratchMiB} MiB: ${raiseAdvice('scratchMiB', scratchMiB)}`,
  files: ({ files, scratchMiB }) =>
    `the program created more than the ${files} files and folders that its scratch limit of ${scratchMiB} MiB allows: ${raiseAdvice('scratchMiB', scratchMiB)}`,
  log: ({ logMiB }) => `the program exceeded its log limit of ${logMiB} MiB: print less, or ${raiseAdvice('outputMiB', logMiB)}`,
  disk: () => 'the disk of this machine is full',
  diskLimit: () =>
    'its files exceed the disk limit that the user or the pool of this machine has set: reserve the space with resources.diskMiB in a job file',
};

/** The limit of the job that raises each of these, and the field of `ProgramLimits` with its value if that is another one. */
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

/** Passes a failure to `explain`, and returns its reason. Both are masked. */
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
const INSTALL =
  process.platform === 'win32'
    ? 'it must be an .exe file of Windows, of a folder below Program Files that is on the PATH, or of the working directory (.\\NAME). Name a batch file with its .bat or .cmd, and put cmd /c before a command such as dir'
    : 'it must be installed on the machine, in /usr/bin or /usr/local/bin';
const IN_ENVIRONMENT: Readonly<Record<EnvironmentLayout, string>> = {
  prefix: 'add its package to the job’s environment',
  root: 'it must be in the job’s image, and so must the interpreter in its first line or the loader that it was linked for',
};
const INTERPRETER = 'the interpreter in its first line, or the loader that it was linked for, must be installed on the machine, in /usr';
/** The exit code with which shells report an unknown command. */
const NOT_FOUND = 127;
/** As dash, Bash and `env` name it. */
const UNKNOWN_COMMAND = /(?:^|: )['‘]?([^\s:'‘’][^:\n'‘’]{0,199})['’]?: (?:command not found|not found|No such file or directory)\s*$/;
/** As the dynamic loader names a program and the library that is missing, or too old. */
const NO_LIBRARY = [
  /^([^:\n]{1,200}): error while loading shared libraries: ([^:\n]{1,200}): cannot open shared object file/m,
  /^([^:\n]{1,200}): [^:\n]{1,200}: version `([\w.]{1,40})' not found \(required by /m,
];

/** The options that give a job this program. Nothing for a relative path, which is a file of the job. */
function supplyAdvice(command: string | undefined): string {
  if (command === undefined || process.platform === 'win32' || /^(\/work\/|[^/]+\/)/.test(command)) return '';
  const program = oneLine(command, 200);
  const name = path.posix.basename(program);
  const bring = process.platform === 'linux' ? `; to send yours, add \`--bring ${shellWord(program)}\`` : '';
  const byName = name === program ? '' : ' and call it without its folder';
  return /^\w[\w.+-]*$/.test(name)
    ? `${bring}; if conda-forge has a package of that name, add \`--conda ${name.toLowerCase()}\`${byName}`
    : bring;
}

function libraryHint(stderr: string, layout: EnvironmentLayout | undefined): string | null {
  const end = stderr.trimEnd().split('\n').slice(-MAX_STDERR_LINES).join('\n');
  const [, program, library] = NO_LIBRARY.map((pattern) => pattern.exec(end)).find((match) => match !== null) ?? [];
  if (program === undefined || library === undefined) return null;
  const lacks = `${JSON.stringify(program)} needs the library ${library}`;
  if (layout !== undefined) return `${lacks}: add its package to the job’s ${layout === 'root' ? 'image' : 'environment'}`;
  return `${lacks}, which the machine lacks: to send the program with its libraries, add \`--bring ${shellWord(program.replace(/^\/work\//, './'))}\``;
}

/** `command` is the first word of the command, or undefined for a module. */
export function startFailure(errno: string, command: string | undefined, surroundings: Surroundings = {}): ShardFailure {
  return { cause: 'other', message: startReason(errno, command, surroundings), startError: errno };
}

function startReason(errno: string, command: string | undefined, surroundings: Surroundings): string {
  const layout = surroundings.environment?.layout;
  const name = command === undefined ? 'the program' : JSON.stringify(oneLine(command, 200));
  const problem = command !== undefined && (errno === 'ENOENT' || errno === 'EACCES') ? commandProblem(command, surroundings) : null;
  if (problem !== null) return `${name} cannot be started: ${problem}`;
  if (errno === 'EACCES') return `${name} cannot be started: it is not an executable file (chmod +x)`;
  if (errno === 'E2BIG')
    return `${name} cannot be started: its arguments and variables exceed the limit of the system: pass a pattern or a list in a file instead`;
  if (errno !== 'ENOENT') return `${name} cannot be started: ${errno}`;
  if (layout === 'root' || (layout === 'prefix' && command?.includes('/') === false))
    return `${command === undefined ? name : `the command ${name}`} was not found: ${IN_ENVIRONMENT[layout]}`;
  if (command === undefined) return `${name} cannot be started: ${INTERPRETER}`;
  if (process.platform === 'win32' && command === '/bin/sh') return 'Windows has no /bin/sh: give `run` as a list, such as [cmd, /c, dir]';
  if (process.platform === 'win32' || !command.includes('/'))
    return `the command ${name} was not found: ${INSTALL}${supplyAdvice(command)}`;
  if (supplyAdvice(command) !== '')
    return `the command ${name} was not found: the machine lacks it, or its sandbox hides that folder${supplyAdvice(command)}`;
  return `the command ${name} was not found: it must be in the working directory or be installed on the machine, in /usr, and so must the interpreter in its first line`;
}

function lastLines(text: string): string {
  const lines = text.split(/[\r\n]+/).filter((line) => line.trim() !== '' && !line.startsWith(JAVA_NOTICE));
  return oneLine(lines.slice(-MAX_STDERR_LINES).join(' ').slice(-MAX_STDERR_LENGTH), MAX_STDERR_LENGTH);
}

/** For a program that ended by itself without success. Its stdout is quoted only if it is text, and stderr is empty. */
export function exitFailure(
  { code, signal }: CommandExit,
  { stderr, stdout = '' }: { readonly stderr: string; readonly stdout?: string },
  { processes, memoryMiB }: ProgramLimits,
  surroundings: Surroundings = {},
): ShardFailure {
  const layout = surroundings.environment?.layout;
  const last = lastLines(stderr);
  const text = last !== '' || stdout.includes('\0') ? last : lastLines(stdout);
  const failure = (hint: string | null): ShardFailure => ({
    ...(signal === null ? { cause: 'exit' } : { cause: 'signal', signal }),
    message: `the program ended with ${signal ?? `exit code ${code}`}${hint === null ? '' : ` (${hint})`}`,
    ...(text !== '' && { quote: { stream: last === '' ? 'stdout' : 'stderr', text } }),
  });
  // The program's stderr can explain a failure, but never decides whether the machine is at fault.
  if (FULL_HEAP.test(stderr)) return { ...failure(null), limit: { name: 'memoryMiB', value: memoryMiB } };
  const known = libraryHint(stderr, layout) ?? causeOf(code, stderr, surroundings);
  if (known !== null) return failure(known);
  if (code === NOT_FOUND && /not found|no such file/i.test(last))
    return failure(
      `a command was not found: ${layout === undefined ? INSTALL + supplyAdvice(UNKNOWN_COMMAND.exec(last)?.[1]) : IN_ENVIRONMENT[layout]}`,
    );
  if (!/can(no|')t (fork|start new thread)|fork.*temporarily unavailable|BlockingIOError: \[Errno 11\]/i.test(last)) return failure(null);
  const hint = `it may have reached its limit of ${processes} processes and threads: ${raiseAdvice('processes', processes)}`;
  return { ...failure(hint), limit: { name: 'processes', value: processes } };
}
