import { type NoticeTarget, Notify } from '#contract/api/notices.ts';
import type { RetryChanges } from '#contract/api/retry.ts';
import { IMAGE_ENTRYPOINT } from '#contract/environments/built-environment.ts';
import { splitPackages } from '#contract/environments/environment-fields.ts';
import { explainIssues } from '#contract/explain.ts';
import { JobFile } from '#contract/jobs/job-file.ts';
import { CheckpointSignal, VariableName } from '#contract/jobs/process-fields.ts';
import { MAX_RESOURCE_COUNT, ResourceName, type System, Systems } from '#contract/jobs/requirements.ts';
import { MAX_SHARDS, MIB, OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { existsSync, path } from '#runtime/files/file-platform.ts';
import { escapeGlob } from '#runtime/files/glob.ts';

import { OWN_STDIN } from '../pack/pack-stdin.ts';
import { parsePortMapping } from '../publish/port-mapping.ts';
import { pathBelow, withRealParent } from '../pack/find-inputs.ts';
import { type FlagLabels, flagName, flagValues } from './flag-labels.ts';
import type { JobFlags } from './job-flags.ts';
import { badFlag, parseMiB, parsePriority, parseSeconds, parseWhole } from './units.ts';

/** Turns the flags of `corpgrid run` into the structure of a job file, and errors about its fields into errors about flags. */

/** The first field that is a prefix of an error's path applies. */
const FLAG_OF: readonly (readonly [field: string, flag: string])[] = [
  ['shards.each', '--each'],
  ['shards.csv', '--csv'],
  ['shards.jsonl', '--jsonl'],
  ['shards.lines', '--lines'],
  ['shards.array', '--array'],
  ['shards.grid', '--grid'],
  ['workdir', '--workdir'],
  ['inputs', '--input'],
  ['exclude', '--exclude'],
  ['stdin', '--stdin'],
  ['from', '--from'],
  ['outputs', '--output'],
  ['out', '--out'],
  ['env', '--env'],
  ['environment.conda', '--conda'],
  ['environment.channels', '--channel'],
  ['environment.pip', '--pip'],
  ['environment.npm', '--npm'],
  ['environment.image', '--image'],
  ['environment.lock', '--lock'],
  ['environment.bring', '--bring'],
  ['environment.capture', '--capture'],
  ['okExitCodes', '--ok-exit'],
  ['network.allow', '--allow-host'],
  ['mounts', '--mount'],
  ['secrets', '--secret'],
  ['resources.cores', '--cpus'],
  ['resources.gpu.type', '--gpu-type'],
  ['resources.gpu', '--gpus'],
  ['resources.uses', '--uses'],
  ['limits.memoryMiB', '--memory'],
  ['limits.timeoutSeconds', '--time'],
  ['limits.processes', '--processes'],
  ['limits.scratchMiB', '--scratch'],
  ['limits.outputMiB', '--max-output'],
  ['constraints.os', '--os'],
  ['constraints.pools', '--pool'],
  ['copies', '--copies'],
  ['watch', '--watch'],
  ['maxParallel', '--max-parallel'],
  ['maxFailures', '--retries'],
  ['cache', '--cache'],
  ['checkpoint.signal', '--checkpoint-signal'],
  ['checkpoint', '--checkpoint'],
  ['publish', '--publish'],
  ['idleStopSeconds', '--idle-stop'],
  ['continue', '--continue'],
  ['quorum', '--quorum'],
  ['priority', '--priority'],
  ['name', '--name'],
  ['notify', '--notify'],
  ['run', 'the command'],
];

export function flagOf(field: string): string | undefined {
  return FLAG_OF.find(([prefix]) => `${field}.`.replace('[', '.').startsWith(`${prefix}.`))?.[1];
}

/** Names the job-file field for each flag that the text recommends without its field. Empty if there is none. */
export function fieldsOfFlags(text: string): string {
  const named: readonly string[] = text.match(/--[a-z-]+/g) ?? [];
  // `--out` usually names a folder, for which a job file has no field.
  return FLAG_OF.filter(([field, flag]) => named.includes(flag) && field !== 'out' && !(field.includes('.') && text.includes(field)))
    .map(([field, flag]) => `${flag} is \`${field}\``)
    .join(', ');
}

/** An agent's reason, for a program that has defined its job with the SDK and so has no flags. */
export function withFieldsOfFlags(reason: string): string {
  const fields = fieldsOfFlags(reason);
  return fields === '' ? reason : `${reason} (in the SDK, ${fields})`;
}

/** The same error with the flag in place of the job-file field. Any other error is returned unchanged. */
export function namingFlags(error: unknown): unknown {
  const flag = error instanceof GridError && error.path !== undefined ? flagOf(error.path) : undefined;
  if (!(error instanceof GridError) || flag === undefined) return error;
  return new GridError(error.code, error.message, { path: flag, cause: error, ...(error.fix === undefined ? {} : { fix: error.fix }) });
}

export interface JobOfFlags {
  /** What the equal job file contains: only what the flags set. */
  readonly written: object;
  /** The job with its defaults filled in. */
  readonly job: JobFile;
}

/** @throws GridError that names the flag */
export function jobOfFlags(command: readonly string[], options: JobFlags, labels?: FlagLabels): JobOfFlags {
  const [program = ''] = command;
  checkProgram(program, command.length, parseIfGiven(options.os, systemsOfFlag)?.join() === 'win32');
  const written = withoutUndefined({
    version: 1,
    name:
      options.name ??
      (path
        .basename(program === IMAGE_ENTRYPOINT ? (options.image ?? '') : program)
        .slice(0, 120)
        .toWellFormed() ||
        'job'),
    run: command,
    shards: shardsOf(options),
    workdir: options.workdir,
    inputs: options.input,
    exclude: options.exclude?.flatMap((pattern) => excludesOfFlag(pattern, options.workdir || '.')),
    stdin: options.stdin === true ? OWN_STDIN : undefined,
    from: options.from,
    // In a pattern, a backslash would escape the next character.
    outputs: path.sep === '/' ? options.output : options.output?.map((pattern) => pattern.replaceAll(/\\(?![[\]])/g, '/')),
    out: options.out,
    prune: options.prune,
    env: parseIfGiven(options.env, envOf),
    environment: environmentOf(options),
    okExitCodes: options.okExit?.split(',').map((code) => parseWhole(code.trim(), '--ok-exit', 0, 255)),
    network: withoutUndefined({ allow: parseIfGiven(options.allowHost, itemsOf), grid: options.gridModels === true ? true : undefined }),
    mounts: parseIfGiven(options.mount, itemsOf),
    secrets: parseIfGiven(options.secret, itemsOf),
    limits: limitsOf(options),
    resources: withoutUndefined({
      cores: parseIfGiven(options.cpus, coresOf),
      gpu: gpuOf(options, labels),
      uses: parseIfGiven(options.uses, (values) => usesOf(values, labels)),
    }),
    constraints: withoutUndefined({
      os: parseIfGiven(options.os, systemsOfFlag),
      power: parseIfGiven(options.power, powerOfFlag),
      pools: parseIfGiven(options.pool, itemsOf),
    }),
    maxParallel: parseIfGiven(options.maxParallel, (text) => parseWhole(text, '--max-parallel', 1, MAX_SHARDS)),
    copies: parseIfGiven(options.copies, (text) => parseSwitch(text, '--copies')),
    watch: parseIfGiven(options.watch, (text) => parseSwitch(text, '--watch')),
    maxFailures: parseIfGiven(options.retries, (text) => parseWhole(text, '--retries', 0, 99) + 1),
    onFailure: options.failFast === true ? 'stop' : undefined,
    cache: options.cache === true ? true : undefined,
    checkpoint: withoutUndefined({
      everySeconds: parseIfGiven(options.checkpoint, (text) => parseSeconds(text, '--checkpoint', 1)),
      signal: parseIfGiven(options.checkpointSignal, signalOf),
    }),
    publish: options.publish?.map((text) => parsePortMapping(text).port),
    idleStopSeconds: parseIfGiven(options.idleStop, (text) => parseSeconds(text, '--idle-stop', 14)),
    continue: options.continue,
    quorum: parseIfGiven(options.quorum, (text) => parseWhole(text, '--quorum', 1, 9)),
    priority: parseIfGiven(options.priority, parsePriority),
    notify: notifyOf(options, labels),
  });
  const result = JobFile.safeParse(written);
  if (result.success) return { written: written ?? {}, job: result.data };
  const { path: field, message } = explainIssues(result.error);
  throw badFlag(flagOf(field) ?? field, message, '`corpgrid run --help` says what each option takes');
}

/** `none` stands for no target. @throws GridError that names the flag */
export function notifyOf({ notify, notifyOn: on }: JobFlags, labels?: FlagLabels): NoticeTarget[] | undefined {
  if (notify === undefined && on !== undefined) throw badFlag('--notify-on', 'it applies to the targets of --notify', 'add --notify');
  const { data, error } = Notify.optional().safeParse(notify?.flatMap((to) => (to === 'none' ? [] : { to, on })));
  if (error === undefined) return data;
  const { path: field, message } = explainIssues(error);
  const example = ['--notify', 'mailto:ana@example.com', ...(labels === undefined ? ['--notify-on', 'failure'] : [])];
  throw badFlag(field.endsWith('.on') ? '--notify-on' : '--notify', message, `write ${flagValues(example, labels)}`);
}

/** Undefined if no flag sets a limit. */
export function limitsOf(options: JobFlags): RetryChanges['limits'] {
  return withoutUndefined({
    memoryMiB: parseIfGiven(options.memory, (text) => parseMiB(text, '--memory', 1024 * 1024)),
    timeoutSeconds: parseIfGiven(options.time, (text) => parseSeconds(text, '--time', 14)),
    outputMiB: parseIfGiven(options.maxOutput, (text) => parseMiB(text, '--max-output', OBJECT_LIMIT / MIB)),
    processes: parseIfGiven(options.processes, (text) => parseWhole(text, '--processes', 1, 32_768)),
    scratchMiB: parseIfGiven(options.scratch, (text) => parseMiB(text, '--scratch', 16 * 1024 * 1024)),
  });
}

function parseIfGiven<T, R>(value: T | undefined, parse: (value: T) => R): R | undefined {
  return value === undefined ? undefined : parse(value);
}

/** The values of a repeatable flag, each of which may be a list with commas. */
function itemsOf(values: readonly string[]): string[] {
  return [...new Set(values.flatMap((value) => value.split(',')).map((item) => item.trim()))];
}

/** A shell gives paths from the current folder or from the root, but a pattern starts in the working directory. */
export function excludesOfFlag(pattern: string, workdir = '.'): string[] {
  const location = path.resolve(pattern);
  const real = withRealParent(location);
  const isPath = path.isAbsolute(pattern) || workdir !== '.' || pattern.includes(`..${path.sep}`);
  const below = isPath ? (pathBelow(path.resolve(workdir), location) ?? pathBelow(path.resolve(workdir), real)) : null;
  // `/a/b` may be a pattern from the top of the working directory, or the path of an input outside it.
  const isOuter = isPath && pathBelow(path.resolve('.'), real) === null && /[^/][/\\]./.test(pattern);
  const forms = below ? [`/${below}`] : [pattern, ...(isOuter ? [path.relative(path.resolve('.'), real)] : [])];
  const patterns = forms.map((form) => form.replaceAll(path.sep, '/'));
  // A name such as `a [1].txt` does not match itself.
  const isLiteral = pattern.includes('[') && existsSync(location);
  return [...new Set([...patterns, ...(isLiteral ? patterns.map(escapeGlob) : [])])];
}

function systemsOfFlag(values: readonly string[]): System[] {
  const { data } = Systems.safeParse(itemsOf(values));
  if (data !== undefined) return data;
  throw badFlag('--os', `${JSON.stringify(values.join(','))} names no operating system`, 'give linux, windows, macos or any');
}

function parseSwitch(value: string, flag: string): boolean {
  if (value === 'on' || value === 'off') return value === 'on';
  throw badFlag(flag, `${JSON.stringify(value)} is not a switch`, 'give on or off');
}

function powerOfFlag(value: string): string {
  if (value === 'mains' || value === 'any') return value;
  throw badFlag('--power', `${JSON.stringify(value)} is not a power constraint`, 'give mains, or any to run on battery too');
}

/** The object without its undefined members, or undefined if none is left. */
function withoutUndefined(members: object): object | undefined {
  const entries = Object.entries(members).filter(([, value]) => value !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

function checkProgram(program: string, words: number, isForWindows: boolean): void {
  if (existsSync(program)) return;
  if (words === 1 && /[\s|&;<>`]|\$[\w({]/.test(program)) {
    const message = `${JSON.stringify(program)} would be the name of one program, as no shell interprets the command`;
    const line = isForWindows ? `cmd /c '${program.replaceAll("'", "''")}'` : `sh -c '${program.replaceAll("'", "'\\''")}'`;
    throw badFlag('the command', message, `to use a shell, write: -- ${line}`);
  }
  if (/^[A-Za-z_]\w*=/.test(program)) {
    throw badFlag('the command', `${JSON.stringify(program)} is a variable, not a program`, 'set it with --env NAME=VALUE before the --');
  }
}

function shardsOf({ each, csv, jsonl, lines, grid, array }: JobFlags): object | undefined {
  return withoutUndefined({ each: each?.length === 1 ? each[0] : each, csv, jsonl, lines, grid: parseIfGiven(grid, gridOf), array });
}

function environmentOf({ conda, channel, pip, npm, image, lock, bring, capture, environment }: JobFlags): object | false | undefined {
  const listOf = (texts?: readonly string[]): string[] | undefined => texts?.flatMap(splitPackages);
  const fields = withoutUndefined({
    conda: listOf(conda),
    channels: listOf(channel),
    pip: listOf(pip),
    npm: listOf(npm),
    image,
    lock,
    bring,
    capture,
  });
  if (environment !== false) return fields;
  if (fields === undefined) return false;
  throw badFlag('--no-environment', 'cannot be combined with the options that name an environment', 'leave it out');
}

function assignmentsOf(texts: readonly string[], flag: string, form: string): [name: string, value: string][] {
  return texts.map((text) => {
    const at = text.indexOf('=');
    if (at < 1) throw badFlag(flag, `${JSON.stringify(text)} is not of the form ${form}`, `write ${flag} ${form}`);
    return [text.slice(0, at), text.slice(at + 1)];
  });
}

function gridOf(texts: readonly string[]): object {
  const grid = new Map<string, string[]>();
  for (const [name, values] of assignmentsOf(texts, '--grid', 'NAME=A,B')) {
    const fix = `list all values in one flag, as in --grid ${name}=A,B`;
    if (!/^[A-Za-z][\w-]{0,63}$/.test(name)) {
      throw badFlag('--grid', `${JSON.stringify(name)} is not a parameter name`, 'start with a letter, and use letters, digits, - and _');
    }
    if (grid.has(name)) throw badFlag('--grid', `${name} is given twice`, fix);
    if (values.split(',').includes('')) throw badFlag('--grid', `${name} has an empty value`, `${fix}, without spaces`);
    grid.set(name, values.split(','));
  }
  return Object.fromEntries(grid);
}

function envOf(texts: readonly string[]): object {
  const assignments = assignmentsOf(texts, '--env', 'NAME=VALUE');
  for (const [name] of assignments) {
    const { error } = VariableName.safeParse(name);
    if (error) throw badFlag('--env', `${JSON.stringify(name)}: ${explainIssues(error).message}`, 'choose another name');
  }
  return Object.fromEntries(assignments);
}

export function coresOf(text: string): number {
  const cores = /^\d*\.?\d+$/.test(text) ? Number(text) : 0;
  if (cores > 0 && cores <= 4096) return cores;
  throw badFlag('--cpus', `${JSON.stringify(text)} is not a number of cores`, 'give a number above 0 and up to 4096, such as 4 or 0.5');
}

function usesOf(values: readonly string[], labels?: FlagLabels): Record<string, number> {
  const uses = new Map<string, number>();
  const examples = ['matlab', 'matlab=2'].map((value) => flagValues(['--uses', value], labels)).join(' or ');
  for (const item of values.flatMap((value) => value.split(','))) {
    const [name = '', amount = '1'] = item.trim().split(/=(.*)/s);
    const problem = uses.has(name) ? 'it is given twice' : ResourceName.safeParse(name).error?.issues[0]?.message;
    if (problem !== undefined) throw badFlag('--uses', `${JSON.stringify(name)}: ${problem}`, `write it like ${examples}`);
    uses.set(name, parseWhole(amount, '--uses', 1, MAX_RESOURCE_COUNT));
  }
  return Object.fromEntries(uses);
}

function signalOf(text: string): CheckpointSignal {
  const { data } = CheckpointSignal.safeParse(text.toUpperCase().replace(/^(SIG)?/, 'SIG'));
  if (data !== undefined) return data;
  throw badFlag(
    '--checkpoint-signal',
    `${JSON.stringify(text)} cannot ask for a checkpoint`,
    `one of ${CheckpointSignal.options.join(', ')}`,
  );
}

/** A size or a type implies one GPU. */
function gpuOf({ gpus, gpuMemory, gpuType }: JobFlags, labels?: FlagLabels): object | undefined {
  const count = parseIfGiven(gpus, (text) => parseWhole(text, '--gpus', 0, 64));
  const choice = withoutUndefined({
    minMemoryMiB: parseIfGiven(gpuMemory, (text) => parseMiB(text, '--gpu-memory', 2 ** 24)),
    type: gpuType,
  });
  if (count !== 0) return withoutUndefined({ count, ...choice });
  if (choice === undefined) return undefined;
  const message = `${flagName('--gpu-memory', labels)} and ${flagName('--gpu-type', labels)} need at least one GPU`;
  throw badFlag('--gpus', message, `leave them out, or give ${flagValues(['--gpus', '1'], labels)}`);
}
