import type { FileWork } from '#contract/jobs/job-file.ts';
import { isShell, scriptPositions } from '#contract/jobs/nested-shell.ts';
import { CRLF_PROBLEM, startProblem } from '#contract/jobs/script-start.ts';
import { templatesOf } from '#contract/jobs/shard-command.ts';
import { ifPossible } from '#runtime/errors.ts';
import { isExecutable } from '#runtime/files/executable.ts';
import { openSync, path, realpathSync, statSync } from '#runtime/files/file-platform.ts';

import type { Packing } from './packing.ts';
import { scriptsNamedBy } from './sources/package-scripts.ts';
import { systemWarnings } from './system-warnings.ts';
import { gridWarnings } from './value-doubts.ts';
import { type FoundFile, isFolder } from './walk-files.ts';

/**
 * Warns of what works in the user's shell, but not in a shard. Each rule is a guess, so none refuses the job.
 */

const SCRIPT_BYTES = 64 * 1024;
/** The most words of a command that are reviewed. Further ones are usually more files of the same kind. */
const MAX_WORDS = 200;
/** Assignments, wrappers and shell keywords that precede the name of a program. */
const WRAPPER = /^(\w+=.*|exec|env|time|nice|nohup|then|do|else)$/;
/** More words that may precede the name of a program. */
const PREFIX = /^(if|while|!|\{|xargs|timeout|stdbuf|-.*|\d+[smh]?)$/;
const INTERPRETER = /^(python[\d.]*|Rscript|julia|node|perl|ruby)$/;
const ENV_START = /^#!\s*\S*\/env +(?:-\S+ +)*(\S+)/;

const TIME_READER =
  /\b(g?make|cmake\s+--build|rake|ninja|snakemake|rsync|cp\s+-\w*u\w*|ls\s+-\w*t\w*|getmtime|st_mtime)\b|(?<=\s)-(newer|mtime|mmin|nt|ot)\b/;

/** A job's command, and the local files that it is sent. */
interface ReviewedJob {
  readonly packing: Packing;
  readonly job: FileWork;
  /** The local folder that stands for the shard's working directory. */
  readonly root: string;
  readonly sent: ReadonlySet<string>;
}

/** Returns the warnings about a job's command. Call it after `packing` has listed the job's files. */
export function reviewCommand(packing: Packing, job: FileWork, shardFiles: readonly FoundFile[]): string[] {
  const values = 'grid' in job.shards ? gridWarnings(job.shards.grid) : [];
  if (job.run === undefined) return values;
  const root = path.resolve(packing.folder, typeof job.workdir === 'string' ? job.workdir : '.');
  const reviewed = { packing, job, root, sent: new Set([...packing.locations, ...shardFiles.map(({ location }) => location)]) };
  const commands = isFolder(root) ? commandsOf(job.run) : [];
  const scripts = commands.flatMap((words) => scriptOf(reviewed, words) ?? []);
  // A captured command has its user's files and settings.
  const isCaptured = job.environment !== false && job.environment?.capture === true;
  const sources = commandSources(packing, job).join('\n');
  const text = `${sources}\n${scriptsNamedBy(sources, () => startOf(path.join(root, 'package.json')))}`;
  packing.timeReader = TIME_READER.exec(text.replaceAll(/^\s*#.*/gm, ''))?.[0].replace(/\s+/, ' ');
  const isForLinux = job.constraints?.os?.includes('win32') !== true;
  const { labels } = packing.options;
  const isRepaired = /\b(chmod|dos2unix)\b/.test([job.run].flat().join(' '));
  const ofSyntax = [...values, ...(isForLinux ? scripts.flatMap((script) => scriptWarnings(script, isRepaired)) : [])];
  if (isCaptured) return ofSyntax;
  return [...ofSyntax, ...systemWarnings(job, root, commands.flat(), reviewed.sent, labels)];
}

/** The words of each simple command. Shell text is split roughly, and without the files that it redirects output to. */
function commandsOf(run: string | readonly string[]): string[][] {
  const split = (script: string): string[][] =>
    script
      .replaceAll(/>+\s*\S+/g, '')
      .split(/[;&|\n()]+/, MAX_WORDS)
      .map((command) => command.replaceAll(/["']/g, '').match(/[^\s<]+/g) ?? []);
  if (typeof run === 'string') return split(run);
  const words = run.slice(0, MAX_WORDS);
  const scripts = scriptPositions(words);
  return [words.filter((_, n) => !scripts.has(n)), ...words.flatMap((word, n) => (scripts.has(n) ? split(word) : []))];
}

/** The programs that a command and its shell scripts start. The `sort` of `samtools sort` is not one. */
function programsOf(run: string | readonly string[], scripts: readonly Script[]): string[] {
  const commands = [run, ...scripts.map(shellTextOf)].flatMap(commandsOf);
  return commands.map((words) => words.find((word) => !WRAPPER.test(word) && !PREFIX.test(word)) ?? '');
}

/**
 * The programs that a command starts, including the interpreters that its scripts find on the PATH. Works before the job's files are
 * listed.
 */
export function startedPrograms(root: string, run: string | readonly string[]): string[] {
  const scripts = commandsOf(run).flatMap((words) => ifPossible(() => scriptOf({ root }, words)) ?? []);
  const interpreters = scripts.flatMap(({ startedBy, start }) => (startedBy === 'system' && ENV_START.exec(start)?.[1]) || []);
  return [...programsOf(run, scripts), ...interpreters];
}

function realPathOf(location: string): string | null {
  return ifPossible(() => realpathSync(location)) ?? null;
}

interface Script {
  readonly name: string;
  readonly startedBy: 'system' | 'shell' | 'interpreter';
  /** Its first bytes, as Latin-1. */
  readonly start: string;
  readonly isExecutable: boolean;
}

function scriptOf({ root, sent }: Pick<ReviewedJob, 'root'> & Partial<ReviewedJob>, command: readonly string[]): Script | null {
  const [program = '', ...words] = command.slice(
    Math.max(
      0,
      command.findIndex((word) => !WRAPPER.test(word)),
    ),
  );
  const isRead = isShell(program) || program === 'source' || program === '.';
  const startedBy = isRead ? 'shell' : INTERPRETER.test(path.basename(program)) ? 'interpreter' : 'system';
  const name = startedBy === 'system' ? program : (words.find((word) => !word.startsWith('-')) ?? '');
  const location = realPathOf(path.resolve(root, name));
  if (location === null || sent?.has(location) === false || isFolder(location) || (startedBy === 'system' && !name.includes('/')))
    return null;
  return { name, startedBy, start: startOf(location), isExecutable: isExecutable(location, statSync(location).mode) };
}

function startOf(location: string): string {
  const file = openSync(location);
  try {
    const bytes = Buffer.alloc(SCRIPT_BYTES);
    return bytes.toString('latin1', 0, file.read(bytes, bytes.length, 0));
  } finally {
    file.close();
  }
}

/** Empty for a script in another language. */
function shellTextOf({ startedBy, start }: Script): string {
  return startedBy === 'shell' || /^#!.*sh\b/.test(start) ? start.replaceAll(/^\s*#.*/gm, '').replaceAll('`', ';') : '';
}

/** The text of the command, of the scripts that it starts, and of those that they start. Works before the job's files are listed. */
export function commandSources({ folder }: Packing, job: FileWork): string[] {
  const root = path.resolve(folder, typeof job.workdir === 'string' ? job.workdir : '.');
  const scriptsOf = (run: string | readonly string[]): Script[] =>
    commandsOf(run).flatMap((words) => ifPossible(() => scriptOf({ root }, words)) ?? []);
  const found = new Map(scriptsOf(job.run ?? []).map((script) => [script.name, script]));
  for (const script of found.values()) for (const inner of scriptsOf(shellTextOf(script))) found.set(inner.name, inner);
  return [
    ...templatesOf(job).slice(0, MAX_WORDS),
    ...Array.from(found.values(), ({ start }) => start).filter((text) => !text.includes('\0')),
  ];
}

/** `isRepaired`: the command changes modes or line ends itself. */
function scriptWarnings({ name, startedBy, start, isExecutable: mayStart }: Script, isRepaired: boolean): string[] {
  const shellProblem = startedBy === 'shell' && /^[^\n]*\r\n/.test(start) ? CRLF_PROBLEM : null;
  const problem = isRepaired ? null : startedBy === 'system' ? startProblem(start, mayStart) : shellProblem;
  return problem === null ? [] : [`${name} ${problem}`];
}
