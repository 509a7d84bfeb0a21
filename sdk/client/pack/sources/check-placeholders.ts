import { commandText } from '#contract/jobs/command-text.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { scriptPositions } from '#contract/jobs/nested-shell.ts';
import { fillPlaceholders, placeholdersIn, resolverOf } from '#contract/jobs/placeholders.ts';
import { placeholderNames, templatesOf } from '#contract/jobs/shard-command.ts';
import { FILE_NAMES } from '#contract/jobs/shard-table.ts';
import { nearest } from '#contract/unknown-fields.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { statSync } from '#runtime/files/file-platform.ts';

import { flagName } from '../../run-flags/flag-labels.ts';
import { listed } from '../amounts.ts';
import { commandSources } from '../command-review.ts';
import type { Packing } from '../packing.ts';
import { checkArray } from '../slurm/check-array.ts';

/** Refuses a command whose braces cannot be meant as text. All other braces reach the program as they were typed. */

/** A comment, the end of a simple command, a redirection such as `{fd}>`, or a word with its quotes. */
const TOKEN = /#.*|[;&|()`\n]|\{\w+\}[<>]|(?:"(?:\\[^]|[^"\\])*"|'[^']*'|\\[^]|[^\s;&|()`<>'"\\])+/g;
const NAME = /^\p{L}[\p{L}\p{N}_-]*(\.\w+)?$/u;
const WHOLE = /^(?:--?[\w-]+=)?\{([^{}]*)\}$/;
const PATH_LIKE = /^[\p{L}\p{N}_./=:{}-]+$/u;
/** The placeholders of GNU parallel. A number selects a source. */
const OF_PARALLEL = /^(\d?)(|\.|\/|\/\/|\/\.|#)$/;
const FOR_PARALLEL: Readonly<Record<string, string>> = { '.': '{dir}/{stem}', '/': '{name}', '//': '{dir}', '/.': '{stem}' };
/** After one of these words, braces belong to the program. */
const FILLS_BRACES = /(^|\/)(xargs|(env_)?parallel|rush|fd|fdfind|yq|mlr)$|^-(exec|ok)(dir)?$/;
/** The first operand of these programs is code or a pattern. */
const TAKES_CODE = /(^|\/)([gmn]?awk|(go)?jq|jaq|g?sed|[efz]?grep|rg|perl)$/;
const OPTION_VALUES: readonly [RegExp, number][] = [
  [/^--(arg|argjson|slurpfile|rawfile)$/, 3],
  [/^(-[FvABCILm]|--indent)$/, 2],
];

/** What bash and zsh put in place of `<(…)`. */
const SHELL_PIPE = /(?<=^|^--?[\w-]+=)\/(dev|proc\/self)\/fd\/\d\d+$/;

/** Any two shorter names resemble each other. */
const MIN_LENGTH = 3;

/** The words of each simple command, with their quotes. A here-document may be in any language, so it ends a script. */
function commandsOf(argv: readonly string[]): string[][] {
  const scripts = scriptPositions(argv);
  const commands = [argv.filter((_, n) => !scripts.has(n))];
  for (const n of scripts) {
    commands.push([]);
    for (const token of argv[n]?.split('<<')[0]?.match(TOKEN) ?? []) {
      if (/^[#;&|()`\n]/.test(token)) commands.push([]);
      else commands.at(-1)?.push(token.replace(/^(["'])(.*)\1$/s, '$2'));
    }
  }
  return commands;
}

/** The words of a command in which braces have no meaning to its program. */
function plainWords(words: readonly string[]): string[] {
  const end = words.findIndex((word) => FILLS_BRACES.test(word));
  const own = end < 0 ? words : words.slice(0, end);
  const program = own.findIndex((word) => TAKES_CODE.test(word));
  if (program < 0) return [...own];
  let code = program + 1;
  while (own[code]?.startsWith('-') === true) code += OPTION_VALUES.find(([form]) => form.test(own[code] ?? ''))?.[1] ?? 1;
  const isValue = (n: number): boolean => own[n - 1] === '-e' || own[n - 2]?.startsWith('--arg') === true;
  return own.filter((_, n) => n < program || (n > code && !isValue(n)));
}

/** One letter added or dropped, or two swapped. One that is replaced often gives another real name, such as `step` for `stem`. */
function isTypo(typed: string, name: string): boolean {
  const without = (text: string, at: number): string => text.slice(0, at) + text.slice(at + 1);
  const at = Array.from(`${typed} `).findIndex((letter, n) => letter !== name[n]);
  const isSwap = typed[at] === name[at + 1] && without(typed, at) === without(name, at + 1);
  return name.length >= MIN_LENGTH && (isSwap || without(typed, at) === name || without(name, at) === typed);
}

/**
 * `shards` are the packed ones. `fields` are further names that the job could use.
 *
 * @throws GridError BAD_SPEC with the corrected command
 */
export function checkPlaceholders(packing: Packing, job: FileWork, shards: JobSpec['shards'], fields: readonly string[] = []): void {
  const { run, args, env = {}, outputs = [], inputs = [], out = '' } = job;
  const { isScheduled = false, labels } = packing.options;
  if (job.worker !== undefined || (run === undefined && 'jsonl' in job.shards)) return;
  // Parameters come in the order in which they were typed, to which `{1}` and `{2}` refer.
  const ofShard = [...new Set([...('grid' in shards ? Object.keys(shards.grid) : []), ...placeholderNames({ ...job, shards }), ...fields])];
  const known = isScheduled ? [...ofShard, 'date'] : ofShard;
  const resolve = resolverOf(known);
  const used = new Set(templatesOf(job).flatMap(placeholdersIn).map(resolve));
  const sources = commandSources(packing, job);
  const usesValues = ofShard.some((name) => used.has(name)) || sources.some((text) => text.includes('CORPGRID_'));
  const argv = typeof run === 'string' ? ['sh', '-c', run] : (run ?? args);
  const words = commandsOf(argv).flatMap(plainWords);
  const hasOneShard = 'count' in shards && shards.count === 1 && !('outputsOf' in shards);

  const urls = [...inputs, ...('each' in job.shards ? job.shards.each : []), out].filter((name) => name.startsWith('s3://'));
  const inUrl = urls.flatMap(placeholdersIn).find((name) => (name.toLowerCase() === 'date' ? !isScheduled : resolve(name) !== undefined));
  if (inUrl !== undefined)
    throw new GridError('BAD_SPEC', `{${inUrl}} is not filled in within an s3:// URL`, {
      fix: 'remove it; only a schedule fills in {date} there',
    });
  checkArray(job, sources, usesValues || 'jsonl' in job.shards, labels);
  if (hasOneShard && argv.slice(1, -1).includes(':::') && !argv.some((word) => word.includes('parallel'))) {
    const fix = `put the files after ${flagName('--each', labels)} and write {file}, or the values after --grid x=A,B and write {x}`;
    throw new GridError('BAD_SPEC', '::: belongs to GNU parallel, and would reach the program as typed', { path: 'run', fix });
  }
  const pipe = argv.map((word) => SHELL_PIPE.exec(word)?.[0]).find(Boolean);
  if (pipe !== undefined) {
    const fix = "save its data to a file first, or move <(…) into the command, as in bash -c 'diff <(sort a) b'";
    throw new GridError('BAD_SPEC', `${pipe} is a pipe of your shell, which no shard can read`, { path: 'run', fix });
  }
  checkDescriptors(sources.join('\n'));
  if (hasOneShard && !isScheduled) return;

  const hasFile = FILE_NAMES.every((name) => ofShard.includes(name));
  const values = ofShard.filter((name) => !['shard', 'shards', ...(hasFile ? FILE_NAMES.slice(1) : [])].includes(name));
  const unused = values.slice(Number(hasFile)).filter((name) => !used.has(name) && name.length >= MIN_LENGTH);
  const named = [...words, ...Object.values(env), ...outputs].flatMap((word) => (PATH_LIKE.test(word) ? placeholdersIn(word) : []));
  const unknown = named.filter((name) => NAME.test(name) && resolve(name) === undefined);
  const meant = new Map<string, string>();
  for (const name of unknown) {
    const other = known.find((each) => isTypo(name.toLowerCase(), each.toLowerCase())) ?? nearest(name, unused);
    if (other !== undefined) meant.set(name, `{${other}}`);
  }
  if (!usesValues && run !== undefined && values.length + Number('jsonl' in job.shards) > 0) {
    // A shard with a file or a JSONL line can work without a placeholder, so only a whole argument counts there.
    const hasInput = hasFile || 'jsonl' in job.shards;
    const whole = words.flatMap((word, n) => {
      const name = WHOLE.exec(word)?.[1] ?? ',';
      const isJson = name === '' && 'jsonl' in job.shards && [word, words[n - 1]].some((each) => each?.startsWith('-'));
      return !isJson && (NAME.test(name) || OF_PARALLEL.test(name)) ? name : [];
    });
    for (const name of hasInput ? whole : [...whole, ...unknown]) {
      const [, position, part = ''] = OF_PARALLEL.exec(name) ?? [];
      const value = values[Number(position) - 1] ?? values[0] ?? 'shard';
      if (resolve(name) === undefined && !meant.has(name)) meant.set(name, (hasFile && FOR_PARALLEL[part]) || `{${value}}`);
    }
  }
  const [wrong] = meant.keys();
  if (wrong === undefined) return;
  const corrected = (text: string): string =>
    fillPlaceholders(text, (name) => meant.get(name) ?? (hasFile ? FOR_PARALLEL[name] : undefined)).replaceAll('{}', meant.get('') ?? '{}');
  const place = argv.some((word) => word.includes(`{${wrong}}`))
    ? undefined
    : [...Object.values(env), ...outputs].find((text) => text.includes(`{${wrong}}`));
  const list = wrong === 'line' ? ('csv' in job.shards ? job.shards.csv : undefined) : undefined;
  const fix =
    list === undefined
      ? `write ${place === undefined ? commandText(typeof run === 'string' ? corrected(run) : argv.map(corrected)) : corrected(place)}`
      : `for a list without a header, write --lines ${list} in place of --csv`;
  const available = listed(
    known.map((name) => `{${name}}`),
    12,
  );
  throw new GridError('BAD_SPEC', `{${wrong}} is not a placeholder of this job, which has ${available}`, { path: 'run', fix });
}

/** Refuses the use of a file that the user's shell has opened for the command, as with `3< list`. */
function checkDescriptors(text: string): void {
  for (const [use, descriptor] of text.matchAll(/(?:[<>]&|\bread\b.* -\w*u ?|\/dev\/fd\/)([3-9])\b/g)) {
    if (new RegExp(String.raw`\b${descriptor}[<>]`).test(text) || !ifPossible(() => statSync(`/dev/fd/${descriptor}`).isFile())) continue;
    const fix = `move the redirection into the command, as in sh -c 'COMMAND ${descriptor}${use.startsWith('>') ? '>' : '<'} FILE'`;
    throw new GridError('BAD_SPEC', `descriptor ${descriptor} is a file of your shell, which no shard has open`, { path: 'run', fix });
  }
}
