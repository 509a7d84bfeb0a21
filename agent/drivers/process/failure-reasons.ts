import type { CommandExit } from '#agent/sandbox/process-tree.ts';
import type { EnvironmentLayout } from '#contract/environments/built-environment.ts';

import { memoryReason, outputReason, raiseAdvice, timeReason } from '../limit-reasons.ts';
import { oneLine } from '../one-line.ts';
import { causeOf, commandProblem, type Surroundings } from './failure-hints.ts';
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

export function reasonFor(cause: Cause, limits: ProgramLimits): string {
  return REASONS[cause](limits);
}

const MAX_STDERR_LENGTH = 1000;
const MAX_STDERR_LINES = 3;
/** Java prints this at every start, because the sandbox sets the variable. */
const JAVA_NOTICE = 'Picked up JAVA_TOOL_OPTIONS: ';
const INSTALL =
  process.platform === 'win32'
    ? 'it must be an .exe file of Windows, of a folder below Program Files that is on the PATH, or of the working directory (.\\NAME)'
    : 'it must be installed on the machine, in /usr/bin or /usr/local/bin';
const IN_ENVIRONMENT: Readonly<Record<EnvironmentLayout, string>> = {
  prefix: 'add its package to the job’s environment',
  root: 'it must be in the job’s image, and so must the interpreter in its first line or the loader that it was linked for',
};
const INTERPRETER = 'the interpreter in its first line, or the loader that it was linked for, must be installed on the machine, in /usr';
/** The exit code with which shells report an unknown command. */
const NOT_FOUND = 127;

/** `command` is the first word of the command, or undefined for a module. */
export function startReason(errno: string, command: string | undefined, surroundings: Surroundings = {}): string {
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
  if (process.platform === 'win32' || !command.includes('/')) return `the command ${name} was not found: ${INSTALL}`;
  return `the command ${name} was not found: it must be in the working directory or be installed on the machine, in /usr, and so must the interpreter in its first line`;
}

function lastLines(text: string): string {
  const lines = text.split(/[\r\n]+/).filter((line) => line.trim() !== '' && !line.startsWith(JAVA_NOTICE));
  return oneLine(lines.slice(-MAX_STDERR_LINES).join(' ').slice(-MAX_STDERR_LENGTH), MAX_STDERR_LENGTH);
}

/** Continues `exitReason` for a program that wrote text to stdout and nothing to stderr. */
export function stdoutNote(stdout: string, stderr: string): string {
  const last = stdout.includes('\0') || lastLines(stderr) !== '' ? '' : lastLines(stdout);
  return last === '' ? '' : `; its stdout ends: ${last}`;
}

/** For a program that ended by itself without success. */
export function exitReason({ code, signal }: CommandExit, stderr: string, limits: ProgramLimits, surroundings: Surroundings = {}): string {
  const layout = surroundings.environment?.layout;
  const cause = causeOf(code, stderr, surroundings);
  const last = lastLines(stderr);
  const hint = cause === null ? hintFor(code, last, limits, layout === undefined ? INSTALL : IN_ENVIRONMENT[layout]) : ` (${cause})`;
  const ending = `the program ended with ${signal ?? `exit code ${code}`}${hint}`;
  return last === '' ? ending : `${ending}; its stderr ends: ${last}`;
}

/** The program's stderr can explain a failure, but never decides whether the machine is at fault. */
function hintFor(code: number | null, stderr: string, { processes }: ProgramLimits, install: string): string {
  if (code === NOT_FOUND && /not found|no such file/i.test(stderr)) return ` (a command was not found: ${install})`;
  if (!/can(no|')t (fork|start new thread)|fork.*temporarily unavailable|BlockingIOError: \[Errno 11\]/i.test(stderr)) return '';
  return ` (it may have reached its limit of ${processes} processes and threads: ${raiseAdvice('processes', processes)})`;
}
