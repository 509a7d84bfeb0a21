import { escapeGlob } from '#runtime/files/glob.ts';

import type { ShardInput } from '../api/shard-reports.ts';
import { fillCmd, isForUnix } from './cmd-line.ts';
import { commandText } from './command-text.ts';
import { indexAt } from './index-ranges.ts';
import { type JobSpec, mapShardCount } from './job-spec.ts';
import { scriptPositions } from './nested-shell.ts';
import { combinationOf, longestValues } from './parameter-grid.ts';
import { fillPlaceholders, placeholdersIn, resolverOf } from './placeholders.ts';
import type { Run } from './process-fields.ts';
import { MAX_VALUE_BYTES, type SourceName, type TableRow } from './shard-table.ts';
import { fillScript } from './shell-script.ts';
import { valueFactors } from './spec/shard-product.ts';

/** What one shard runs once its placeholders are filled in. The coordinator and `corpgrid run --local` both use this. */

type Template = Pick<JobSpec, 'shards' | 'args' | 'run' | 'env' | 'outputs' | 'cache' | 'worker' | 'open' | 'constraints'>;

export interface ShardCommand {
  /** With `run`: the program and its arguments. Otherwise the arguments of the module. */
  readonly argv: string[];
  readonly env: Record<string, string>;
  /** Globs in which the values are escaped. */
  readonly outputs: string[] | undefined;
  /** Why the shard must not run, and what to do. */
  readonly refusal?: string | undefined;
}

/** The shard's own values by name: its grid combination, array index or CSV columns. `row` is its row if the job has a table. */
export function parametersOf({ shards }: Pick<JobSpec, 'shards'>, index: number, row: TableRow | null): ReadonlyMap<string, string> {
  if ('grid' in shards) return combinationOf(shards.grid, index);
  if ('array' in shards) return new Map([['index', indexAt(shards.array, index)]]);
  if ('each' in shards) return new Map(valueFactors(shards.values).flatMap(({ columns }) => columns.map((name) => [name, ''])));
  return new Map('table' in shards ? shards.table.columns.map((name, n) => [name, row?.values?.[n] ?? '']) : []);
}

function sourcesOf({ shards }: Pick<JobSpec, 'shards'>): readonly SourceName[] {
  return 'table' in shards ? (shards.table.sources ?? []) : 'array' in shards ? ['array'] : [];
}

/** The names that a source defines itself. Their variables are named like those of built-in placeholders. */
const OWN_NAMES: Partial<Record<SourceName, string>> = { array: 'index', lines: 'line' };

interface Value {
  readonly text: string;
  /** The environment variable that holds it. */
  readonly variable: string;
}

const POSITION = /\{\s*shards?\s*\}|CORPGRID_SHARD/i;

/**
 * Whether a shard can know its index and the number of shards. With `cache` it cannot, unless the command names them or the shards differ
 * in nothing else: a result then stays valid when other inputs are added or removed.
 */
export function seesPosition(spec: Template): boolean {
  return spec.cache !== true || 'count' in spec.shards || templatesOf(spec).some((template) => POSITION.test(template));
}

function valuesOf(spec: Template, index: number, row: TableRow | null): ReadonlyMap<string, Value> {
  const builtIn = new Map([
    ['shard', String(index)],
    ['shards', String(mapShardCount(spec))],
  ]);
  if (spec.open !== undefined) builtIn.delete('shards');
  if ('each' in spec.shards || ('table' in spec.shards && spec.shards.table.placeFiles === true)) {
    const path = row?.path ?? '';
    const name = path.slice(path.lastIndexOf('/') + 1);
    // A program would take a path that starts with a hyphen for an option.
    const file = path.startsWith('-') ? `./${path}` : path;
    builtIn.set('file', file);
    builtIn.set('name', name).set('stem', name.replace(/(?<=.)\.[^.]*$/s, ''));
    builtIn.set('dir', file.slice(0, -name.length - 1) || '.');
  }
  const values = new Map(Array.from(builtIn, ([name, text]) => [name, { text, variable: `CORPGRID_${name.toUpperCase()}` }]));
  const taken = new Set(Array.from(values.values(), ({ variable }) => variable));
  for (const [name, text] of parametersOf(spec, index, row)) {
    const isOwn = sourcesOf(spec).some((source) => OWN_NAMES[source] === name);
    let variable = `CORPGRID_${isOwn ? '' : 'PARAM_'}${name.replaceAll(/\W/g, '_').toUpperCase()}`;
    while (taken.has(variable)) variable += '_';
    taken.add(variable);
    // A column with the name of a built-in placeholder has only its variable.
    values.set(values.has(name) ? variable : name, { text, variable });
  }
  return values;
}

function argvOf(run: Run): readonly string[] {
  return typeof run === 'string' ? ['/bin/sh', '-c', run] : run;
}

/** Null unless the command is for cmd.exe. */
function cmdCommandOf(spec: Template, index: number, row: TableRow | null): ReturnType<typeof fillCmd> {
  if (!Array.isArray(spec.run) || spec.constraints?.os?.includes('win32') !== true || isForUnix(spec.run, spec.constraints.os)) return null;
  const values = spec.worker === undefined ? valuesOf(spec, index, row) : new Map<string, Value>();
  const resolve = resolverOf([...values.keys()]);
  return fillCmd(spec.run, (written) => {
    const value = values.get(resolve(written) ?? '');
    // The commands of cmd.exe take a slash for the start of a switch.
    return value?.variable === 'CORPGRID_FILE' || value?.variable === 'CORPGRID_DIR' ? value.text.replaceAll('/', '\\') : value?.text;
  });
}

/** Fills in the placeholders of one map shard. `row` is its row if the job has a table. */
export function shardCommandOf(spec: Template, index: number, row: TableRow | null): ShardCommand {
  const cmd = cmdCommandOf(spec, index, row);
  // A worker serves many shards, and gets their values in its requests.
  if (spec.worker !== undefined && spec.run !== undefined)
    return { argv: [...argvOf(spec.run)], ...cmd, env: { ...spec.env, ...cmd?.env }, outputs: undefined };
  const values = valuesOf(spec, index, row);
  const resolve = resolverOf([...values.keys()]);
  const valueOf = (written: string): Value | undefined => values.get(resolve(written) ?? '');
  const fill = (template: string): string => fillPlaceholders(template, (written) => valueOf(written)?.text);
  const env = Object.fromEntries([
    ...Object.entries(spec.env ?? {}).map(([name, template]) => [name, fill(template)] as const),
    ...Array.from(values.values(), ({ variable, text }) => [variable, text] as const),
  ]);
  if (!seesPosition(spec)) for (const name of ['CORPGRID_SHARD', 'CORPGRID_SHARDS']) delete env[name];

  function variableOf(written: string, isArithmetic: boolean): string | undefined {
    const value = valueOf(written);
    if (value === undefined || !isArithmetic) return value?.variable;
    const checked = value.variable.replace('CORPGRID_', 'CORPGRID_INTEGER_');
    // A shell reads a padded index such as 010 as octal.
    env[checked] = /^[-+]?\d+$/.test(value.text) ? value.text.replace(/(?<=^[-+]?)0+(?=\d)/, '') : 'not an integer';
    return checked;
  }

  const words = spec.run === undefined ? spec.args : argvOf(spec.run);
  const scripts = scriptPositions(spec.run === undefined ? [] : words);
  const argv = words.map((word, n) => (scripts.has(n) ? fillScript(word, variableOf) : fill(word)));
  const escaped = (written: string): string | undefined => {
    const value = valueOf(written);
    return value && escapeGlob(value.text);
  };
  return { argv, ...cmd, env: { ...env, ...cmd?.env }, outputs: spec.outputs?.map((pattern) => fillPlaceholders(pattern, escaped)) };
}

/** A shard's command for a reader: the user's text and the values of its placeholders in turn, starting with text. */
export function shownCommandOf(spec: Template, index: number, row: TableRow | null): string[] {
  const values = spec.worker === undefined ? valuesOf(spec, index, row) : new Map<string, Value>();
  const resolve = resolverOf([...values.keys()]);
  // No value can contain U+0000.
  const marked = (written: string): string | undefined => values.get(resolve(written) ?? '')?.text.replace(/^.*$/s, '\0$&\0');
  return fillPlaceholders(commandText(spec.run ?? ''), marked).split('\0');
}

/** The texts of a job that may hold placeholders. */
export function templatesOf({ run, args, env = {}, outputs = [] }: Omit<Template, 'shards'>): string[] {
  return [...(run === undefined ? args : argvOf(run)), ...Object.values(env), ...outputs];
}

/** Linux passes at most 2 MiB of arguments and variables to a program. */
const MAX_SUBSTITUTED_LENGTH = 2 * 1024 * 1024;

/**
 * Returns a function that says why the values of a shard make its command too long, or null. It fills nothing in, because a long value in
 * many placeholders can exceed the coordinator's memory. For a grid it takes the longest values.
 */
export function substitutionCheck(spec: Template): (row: TableRow | null) => string | null {
  const { run, shards } = spec;
  const scripts = scriptPositions(run === undefined ? [] : argvOf(run));
  const written = templatesOf(spec).flatMap((template, n) => (scripts.has(n) ? [] : placeholdersIn(template)));
  if (written.length * MAX_VALUE_BYTES <= MAX_SUBSTITUTED_LENGTH) return () => null;
  const uses = Map.groupBy(written, resolverOf([...valuesOf(spec, 0, null).keys()]));
  const longest = 'grid' in shards ? longestValues(shards.grid) : undefined;
  return (row) => {
    let length = 0;
    for (const [name, { text }] of valuesOf(spec, 0, row)) length += (uses.get(name)?.length ?? 0) * (longest?.get(name) ?? text.length);
    if (length <= MAX_SUBSTITUTED_LENGTH) return null;
    return `its values add ${length} characters to the command, and the limit is ${MAX_SUBSTITUTED_LENGTH}: use fewer placeholders`;
  };
}

/** Why cmd.exe cannot be given the values of a row, or of a grid, or null. Call it after `substitutionCheck`. */
export function cmdRefusal(spec: Template, row: TableRow | null): string | null {
  const command = cmdCommandOf(spec, 0, row);
  if (command === null || !('grid' in spec.shards)) return command?.refusal ?? null;
  // The combinations are too many, so each value that is no short word is tried once.
  const doubtful = (values: readonly unknown[]): string[] => values.map(String).filter((value) => !/^[\w.-]{1,100}$/.test(value));
  const grid = Object.entries(spec.shards.grid).map(([name, values]) => [name, doubtful(values)] as const);
  for (let n = 0; grid.some(([, values]) => n < values.length); n++) {
    const shards = { grid: Object.fromEntries(grid.map(([name, values]) => [name, [values[n] ?? 'x']])) };
    const refusal = cmdCommandOf({ ...spec, shards }, 0, null)?.refusal;
    if (refusal !== undefined) return refusal;
  }
  return command.refusal ?? null;
}

/** The names of the job's placeholders. Other text in braces reaches the program as it was typed. */
export function placeholderNames(spec: Template): string[] {
  // The count of a job over another job's outputs is not known before its submission.
  return [...valuesOf('outputsOf' in spec.shards ? { ...spec, shards: { count: 1 } } : spec, 0, null).keys()];
}

/** What a shard works on, as reports name it. */
export function shardInputOf(spec: JobSpec, index: number, row: TableRow | null): ShardInput {
  if (index >= mapShardCount(spec)) return {};
  const values = parametersOf(spec, index, row);
  // A combination has its names in the order that votes sign, and reports have them as they were typed.
  const names = 'grid' in spec.shards ? Object.keys(spec.shards.grid) : [...values.keys()];
  const pairs = names.map((name) => [name, values.get(name) ?? '']);
  // In a product, a JSONL line may differ from the others in nothing but its number, so a table of results needs that.
  const isLineValue = sourcesOf(spec).includes('jsonl') && !values.has('line');
  if (isLineValue) pairs.unshift(['line', String(row?.line)]);
  return {
    ...(row?.path !== undefined && { file: row.path }),
    ...(row?.line !== undefined && !isLineValue && { line: row.line }),
    ...(pairs.length > 0 && { values: Object.fromEntries(pairs) }),
  };
}
