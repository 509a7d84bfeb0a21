import { splitCmd } from '#contract/jobs/cmd-line.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { isShell, scriptPositions } from '#contract/jobs/nested-shell.ts';
import { placeholdersIn, resolverOf } from '#contract/jobs/placeholders.ts';
import { CRLF_PROBLEM, startProblem } from '#contract/jobs/script-start.ts';
import { templatesOf } from '#contract/jobs/shard-command.ts';
import { ifPossible } from '#runtime/errors.ts';
import { isExecutable } from '#runtime/files/executable.ts';
import { openSync, path, realpathSync, statSync } from '#runtime/files/file-platform.ts';

import { type FlagLabels, flagName, flagValues } from '../run-flags/flag-labels.ts';
import { listed } from './amounts.ts';
import type { Packing } from './packing.ts';
import { directiveWarnings, variableWarnings } from './slurm/warnings.ts';
import { systemWarnings } from './system-warnings.ts';
import { gridWarnings } from './value-doubts.ts';
import { type FoundFile, isFolder } from './walk-files.ts';

/**
 * Warns of what works in the user's shell or under another scheduler, but not in a shard. Each rule is a guess, so none refuses the job.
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
const DIRECTIVE = /^#(PBS|BSUB|\$) +-/m;
const TASK_VARIABLE = /\b(PBS_ARRAY_?(ID|INDEX)|SGE_TASK_ID|LSB_JOBINDEX)\b/;
/** The placeholders of GNU parallel, Snakemake, HTCondor and Slurm. */
const OTHER_PLACEHOLDER = /(?<!\$)\{(\d?(\.|\/|\/\.|\/\/)?|#|(wildcards|params|input|output)\.\w+)\}|\$\((Process|ProcId|Item)\)|%a\b/;

const TIME_READER = /\b(g?make|ninja|snakemake|rsync|cp\s+-\w*u\w*|ls\s+-\w*t\w*|getmtime|st_mtime)\b|(?<=\s)-(newer|mtime|mmin|nt|ot)\b/;

/** Commands that skip a last line without a line break. Adding the break would change the input of existing jobs. */
const LINE_READER = /\bwhile\s+(IFS=\S*\s+)?read\b(?![^\n;]*\|\|)|\bwc\s+-l\b/;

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
  const started = isCaptured
    ? commands.flatMap((words) => scriptOf({ root }, words) ?? []).filter(({ start }) => !start.includes('\0'))
    : scripts;
  const text = [...templatesOf(job).slice(0, MAX_WORDS), ...started.map(({ start }) => start)].join('\n');
  packing.timeReader = TIME_READER.exec(text.replaceAll(/^\s*#.*/gm, ''))?.[0].replace(/\s+/, ' ');
  const isForLinux = job.constraints?.os?.includes('win32') !== true;
  const { labels } = packing.options;
  const isRepaired = /\b(chmod|dos2unix)\b/.test([job.run].flat().join(' '));
  const ofSyntax = [
    ...values,
    ...(isForLinux ? scripts.flatMap((script) => scriptWarnings(script, isRepaired, labels)) : []),
    ...foreignSyntaxWarnings(job, text, labels),
    ...scripts.flatMap(({ name, start }) => directiveWarnings(job, name, start, labels)),
  ];
  if (isCaptured) return ofSyntax;
  return [
    ...ofSyntax,
    ...variableWarnings(job, [...templatesOf(job).slice(0, MAX_WORDS), ...withNested(reviewed, scripts).map(({ start }) => start)], labels),
    ...systemWarnings(job, root, commands.flat(), reviewed.sent, labels),
    ...(packing.hardLinks === undefined
      ? []
      : [
          `hard links, such as ${packing.hardLinks}, are separate files in a shard, so a change of one does not reach the other. Symbolic links are kept`,
        ]),
  ];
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

/** These scripts, and those that they start. */
function withNested(reviewed: ReviewedJob, scripts: readonly Script[]): Script[] {
  const found = new Map(scripts.map((script) => [script.name, script]));
  for (const script of found.values())
    for (const inner of commandsOf(shellTextOf(script)).flatMap((words) => scriptOf(reviewed, words) ?? [])) found.set(inner.name, inner);
  return [...found.values()];
}

/** `isRepaired`: the command changes modes or line ends itself. */
function scriptWarnings({ name, startedBy, start, isExecutable: mayStart }: Script, isRepaired: boolean, labels?: FlagLabels): string[] {
  const shellProblem = startedBy === 'shell' && /^[^\n]*\r\n/.test(start) ? CRLF_PROBLEM : null;
  const problem = isRepaired ? null : startedBy === 'system' ? startProblem(start, mayStart) : shellProblem;
  const directive = DIRECTIVE.exec(start)?.[1];
  const options = ['--array', '--cpus', '--gpus', '--memory'].map((flag) => flagName(flag, labels)).join(', ');
  return [
    problem !== null && `${name} ${problem}`,
    directive !== undefined &&
      `the #${directive} lines of ${name} are ignored. The options for them are ${options} and ${flagName('--time', labels)}`,
  ].filter((warning) => warning !== false);
}

/** `text` is the command and the scripts that it starts. */
function foreignSyntaxWarnings(job: FileWork, text: string, labels?: FlagLabels): string[] {
  const { run = '', shards, env = {}, outputs = [] } = job;
  const templates = templatesOf(job);
  const placeholders = templates.flatMap(placeholdersIn).filter((name) => /^\p{L}[^.]*$/u.test(name));
  const readsVariables = text.includes('CORPGRID_');
  const variable = TASK_VARIABLE.exec(text)?.[1];
  const usesNoShardValue = !('count' in shards || 'jsonl' in shards) && placeholders.length === 0 && !readsVariables;
  const other = usesNoShardValue ? OTHER_PLACEHOLDER.exec(templates.join(' '))?.[0] : undefined;
  const names = 'grid' in shards && !readsVariables ? Object.keys(shards.grid) : [];
  const used = new Set(templates.flatMap(placeholdersIn).map(resolverOf(names)));
  const unused = names.filter((name) => !used.has(name));
  const words = typeof run === 'string' || splitCmd(run) !== null ? [] : run;
  const operator = words.find((word, n) => word === '&&' || word === '2>&1' || (word === '>' && outputs.includes(words[n + 1] ?? '')));
  return [
    variable !== undefined &&
      !(variable in env) &&
      !text.includes(`${variable}=`) &&
      `a shard has no ${variable}. For an array, set it with ${flagValues(['--env', `${variable}={index}`], labels)}`,
    other !== undefined &&
      `${other} is not a placeholder here and stays as typed. Write ${'each' in shards ? '{file}, {name} or {stem}' : 'array' in shards ? '{index}' : 'a parameter’s name in braces'}`,
    'jsonl' in shards &&
      LINE_READER.test(text) &&
      !text.includes('awk 1') &&
      'a shard’s JSONL line has no line break, so `while read` and `wc -l` skip it. If they read that line, pass it through `awk 1`',
    unused.length > 0 &&
      `the command does not use ${listed(unused.map((name) => `{${name}}`))}, so shards repeat each other unless the program reads CORPGRID_PARAM_NAME`,
    words.includes(':::') &&
      !words.includes('parallel') &&
      `::: is passed to the program as typed. Use ${flagName('--each', labels)} for files and --grid for values`,
    operator !== undefined && `${operator} is passed to the program as typed, because no shell reads the command. Write it as sh -c '…'`,
  ].filter((warning) => warning !== false);
}
