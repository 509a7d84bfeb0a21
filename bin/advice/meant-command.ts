import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { shown } from '#bin/terminal/print.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

/** Finds the command line that a user meant who typed the words of Slurm, Docker or kubectl, or ours in another order. */

const LIST = 'list ls ps status show get info describe inspect';
const REMOVE = 'rm remove delete del';

/** For each top-level command, the words that mean it. */
export const OTHER_WORDS: Readonly<Record<string, string>> = {
  jobs: `${LIST} job queue squeue sacct qstat bjobs`,
  logs: 'log tail attach',
  results: 'result download fetch output outputs',
  cancel: 'kill stop abort scancel qdel bkill',
  delete: REMOVE,
  retry: 'rerun restart requeue',
  submit: 'sbatch qsub bsub apply',
  run: 'srun',
  devices: 'device node nodes machines agents workers sinfo',
  up: 'start serve server',
  'models pull': 'pull',
  '--version': 'version',
};

/** The top-level commands that act on the members of a list. */
const VERBS_OF: Readonly<Record<string, string>> = {
  jobs: 'run submit logs results retry cancel pause resume delete erase',
  devices: 'drain undrain revoke pardon',
};

/** Subcommands that mean the same. */
const SYNONYMS = [LIST, `${REMOVE} revoke`, 'create add new pull set'].map((words) => words.split(' '));

const has = (words: string | undefined, word: string): boolean => words?.split(' ').includes(word) === true;
const commandFor = (word: string): string => Object.keys(OTHER_WORDS).find((name) => has(OTHER_WORDS[name], word)) ?? word;

/** The words for `verb` applied to `noun`, such as `cancel` for `jobs` and `kill`. */
function wordsFor(program: Command, noun: string, verb: string): string | undefined {
  const list = commandFor(noun);
  if (Object.hasOwn(VERBS_OF, list)) {
    if (has(LIST, verb)) return list;
    if (has(VERBS_OF[list], commandFor(verb))) return commandFor(verb);
  }
  const parent = program.commands.find((command) => [list, `${list}s`].includes(command.name()));
  const names = parent?.commands.map((command) => command.name()) ?? [];
  const found = [verb, ...(SYNONYMS.find((words) => words.includes(verb)) ?? [])].find((word) => names.includes(word));
  return found === undefined ? undefined : `${parent?.name()} ${found}`;
}

/** Drops the leading operands for a command that takes none, such as the name in `models show NAME`. */
function acceptedBy(program: Command, words: string, rest: readonly string[]): readonly string[] {
  const command = words.split(' ').reduce((parent, word) => parent.commands.find((one) => one.name() === word) ?? parent, program);
  const firstFlag = rest.findIndex((word) => word.startsWith('-'));
  return command.registeredArguments.length > 0 ? rest : rest.slice(firstFlag < 0 ? rest.length : firstFlag);
}

function meantWords(program: Command): string[] | undefined {
  const [first = '', second = '', ...rest] = program.args;
  const pair = wordsFor(program, first, second) ?? wordsFor(program, second, first);
  if (pair !== undefined) return [...pair.split(' '), ...acceptedBy(program, pair, rest)];
  if (/\.(ya?ml|json)$/i.test(first)) return ['submit', ...program.args];
  return commandFor(first) === first ? undefined : [...commandFor(first).split(' '), ...program.args.slice(1)];
}

/** In `cancel job nightly` the word `job` is no name of a job, although these commands take several. */
export function refuseNoun(command: Command): void {
  const [first = '', second] = command.args;
  if (second !== undefined && has('job jobs', first) && has('cancel pause resume retry', command.name()))
    command.error(`error: too many arguments for '${command.name()}'`, { code: 'commander.excessArguments' });
}

/** Commander's error text, with the line that the user probably meant in place of Commander's own guess. */
export function withMeantCommand(error: string, program: Command): string {
  if (error.startsWith('error: too many arguments') && program.args.includes('--each'))
    return shown(`${error}  put quotes around a pattern of --each, so that your shell leaves it alone\n`);
  const isNearMiss =
    /^error: (unknown command|too many arguments)/.test(error) || (program.args[0] === 'log' && error.startsWith('error: unknown option'));
  const words = isNearMiss ? meantWords(program) : undefined;
  if (words === undefined || words.join(' ') === program.args.join(' ')) return shown(error);
  const line = words
    .map(shellWord)
    .join(' ')
    .replaceAll(/(--(?:key|token)[ =])\S+/g, '$1…');
  return shown(`${error.replace(/\n\(Did you mean .*/, '')}  did you mean: ${CLI} ${line}\n`);
}
