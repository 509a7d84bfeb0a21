import { shellWord } from '#contract/jobs/command-text.ts';
import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';

/** The fields of the submit form as typed. Most are the flag of `corpgrid run` with the same name. */
export interface JobForm {
  script: string;
  name: string;
  /** `earlier`: the shards of the job that is run again. */
  source: 'single' | 'each' | 'csv' | 'jsonl' | 'array' | 'earlier';
  /** The value of `source`'s flag. */
  each: string;
  csv: string;
  jsonl: string;
  array: string;
  /** One per line. */
  output: string;
  input: string;
  env: string;
  /** Packages, separated by commas. */
  conda: string;
  pip: string;
  npm: string;
  image: string;
  cpus: string;
  memory: string;
  gpus: string;
  gpuMemory: string;
  gpuType: string;
  time: string;
  retries: string;
  quorum: string;
  maxParallel: string;
  uses: string;
  power: string;
  copies: string;
  watch: string;
  /** Names, separated by commas. */
  os: string;
  pool: string;
  allowHost: string;
  secret: string;
  mount: string;
  /** A prefix in a bucket. */
  out: string;
  prune: boolean;
  cache: boolean;
  /** One target per line. */
  notify: string;
  notifyOn: string;
}

export function emptyForm(): JobForm {
  const resources = { cpus: '', memory: '', gpus: '', time: '', retries: '', quorum: '', maxParallel: '', power: '', os: '', pool: '' };
  const environment = { conda: '', pip: '', npm: '', image: '' };
  return {
    script: '',
    name: '',
    source: 'single',
    each: '',
    csv: '',
    jsonl: '',
    array: '',
    output: '',
    input: '',
    out: '',
    prune: false,
    cache: false,
    env: '',
    ...environment,
    ...resources,
    gpuMemory: '',
    gpuType: '',
    uses: '',
    copies: '',
    watch: '',
    allowHost: '',
    secret: '',
    mount: '',
    notify: '',
    notifyOn: 'end',
  };
}

export interface CommandRequest {
  readonly command: readonly string[];
  readonly flags: JobFlags;
}

const LISTS = ['conda', 'pip', 'npm', 'os', 'pool', 'uses', 'allowHost', 'secret', 'mount'] as const;
const SINGLE_VALUES = [
  'image',
  'cpus',
  'memory',
  'gpus',
  'gpuMemory',
  'gpuType',
  'time',
  'retries',
  'quorum',
  'maxParallel',
  'copies',
  'watch',
  'power',
  'out',
] as const;

export function linesOf(text: string): string[] {
  return text.split('\n').flatMap((line) => line.trim() || []);
}

/** The first program of a script, because the name `sh` would not identify the job. */
export function defaultName(script: string): string {
  // Every job of an interpreter would have the same name, so its script or module names the job.
  const interpreted = /^\s*(?:\S*\/)?(?:python[\d.]*|node|bash|sh|Rscript|julia|perl|ruby)(?: +-[uBOmex]+)* +(?=[\w./]+[\w./+-]*(?:\s|$))/;
  return /^\s*(?:\S*\/)?([\w.+-]{1,60})(?:\s|$)/.exec(script.replace(interpreted, ''))?.[1] ?? 'job';
}

/** The words of a command that needs no shell, which Windows lacks; otherwise null. */
function plainWords(script: string): string[] | null {
  const words = script.match(/'[^']*'|"[^"$`\\]*"|[\w./=:,@%+{}-]+/g);
  const isPlain = words?.join(' ') === script && !words[0].includes('=');
  return isPlain ? words.map((word) => word.replace(/^['"](.*)['"]$/s, '$1')) : null;
}

/** The command and the flags of `corpgrid run` that the form stands for, when it is run in a folder with the dropped files. */
export function requestOf(form: Readonly<JobForm>, hasFiles: boolean): CommandRequest {
  const input = linesOf(form.input);
  const output = linesOf(form.output);
  const env = linesOf(form.env);
  const { source } = form;
  const flags: JobFlags = {
    name: form.name.trim() || defaultName(form.script),
    ...(source === 'each' ? { each: linesOf(form.each) } : source !== 'single' && source !== 'earlier' && { [source]: form[source] }),
    workdir: hasFiles && '.',
    ...(input.length > 0 && { input }),
    ...(output.length > 0 && { output }),
    ...(env.length > 0 && { env }),
    ...(form.prune && form.out.trim() !== '' && { prune: true }),
    ...(form.cache && { cache: true }),
    ...(form.notify.trim() !== '' && { notify: linesOf(form.notify), notifyOn: form.notifyOn }),
    ...Object.fromEntries(LISTS.filter((name) => form[name].trim() !== '').map((name) => [name, [form[name].trim()]])),
    ...Object.fromEntries(SINGLE_VALUES.map((name) => [name, form[name].trim()]).filter(([, value]) => value !== '')),
  };
  const script = form.script.trim();
  const words = /^\s*(linux)?\s*$/.test(form.os) ? null : plainWords(script);
  return { command: words ?? (/^\s*(windows|win32)\s*$/.test(form.os) ? ['cmd', '/c', script] : ['sh', '-c', script]), flags };
}

/** The arguments of the CLI, quoted for a POSIX shell. */
export function cliArguments({ command, flags }: CommandRequest): string {
  const words = Object.entries(flags).flatMap(([name, given]: [string, string | boolean | readonly string[]]) => {
    const flag = name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    if (typeof given === 'boolean') return `--${given ? '' : 'no-'}${flag}`;
    // A separate value that starts with a dash could be taken for an option.
    return [given].flat().map((value) => `--${flag}${value.startsWith('-') ? '=' : ' '}${shellWord(value)}`);
  });
  return ['run', ...words, '--', ...command.map(shellWord)].join(' ');
}
