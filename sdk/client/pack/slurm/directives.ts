import { IndexRanges } from '#contract/jobs/index-ranges.ts';

/** Translates the `#SBATCH` lines of a script into options of `corpgrid run`. */

const LONG_NAMES: Readonly<Record<string, string>> = {
  a: 'array',
  c: 'cpus-per-task',
  G: 'gpus',
  J: 'job-name',
  n: 'ntasks',
  N: 'nodes',
  t: 'time',
};
/** A comment, an option with its value, or any other word. */
const WORD = /#.*|(?:--([\w-]+)|-(\w))(?:(?:=|\s*)((?![-#])(?:"[^"]*"|'[^']*'|\S)+))?|\S+/g;
const COUNT = /^[1-9]\d*$/;
const SIZE = /^([1-9]\d*)(?:([KMGT])B?)?$/i;

export type SlurmOptions = Partial<
  Record<'name' | 'array' | 'max-parallel' | 'cpus' | 'gpus' | 'gpu-type' | 'memory' | 'time', string | undefined>
>;

export interface Translation {
  readonly options: SlurmOptions;
  /** The number of tasks that share `options.cpus`. */
  readonly tasks: number;
  /** The directives that the options do not express in full, as they were written. */
  readonly dropped: readonly string[];
}

/** The script's directives by long name. As in Slurm, the last value counts, and a directive after the first command does not. */
function directivesOf(script: string): Map<string, { readonly text: string; readonly value: string }> {
  const directives = new Map<string, { text: string; value: string }>();
  let isHeader = true;
  for (const line of script.split(/[\r\n]+/)) {
    isHeader &&= /^\s*(#|$)/.test(line);
    for (const [text, long, short = '', value = ''] of /^\s*#SBATCH(.*)/.exec(line)?.[1]?.matchAll(WORD) ?? []) {
      const name = isHeader ? (long ?? LONG_NAMES[short]) : undefined;
      if (!text.startsWith('#')) directives.set(name ?? text, { text, value: value.replaceAll(/["']/g, '') });
    }
  }
  return directives;
}

/** Slurm reads `M`, `M:S`, `H:M:S`, `D-H`, `D-H:M` and `D-H:M:S`. */
function durationOf(time: string): string {
  const units = time.includes('-') ? 'dhms' : time.split(':').length === 3 ? 'hms' : 'ms';
  return time
    .split(/[-:]/)
    .map((amount, n) => (Number(amount) === 0 ? '' : `${Number(amount)}${units[n]}`))
    .join('');
}

export function translateDirectives(script: string): Translation {
  const directives = directivesOf(script);
  const valueOf = (name: string): string => directives.get(name)?.value ?? '';

  /** Removes the directive if its value has this form. */
  function take(name: string, form: RegExp): readonly (string | undefined)[] {
    const match = form.exec(valueOf(name));
    if (match !== null) directives.delete(name);
    return match ?? [];
  }

  function takeMemory(name: string, factor: number): string | undefined {
    const [, amount, unit = 'M'] = take(name, SIZE);
    return amount && `${Number(amount) * factor}${unit.toUpperCase()}`;
  }

  function takeGpus(name: string): SlurmOptions | undefined {
    const value = valueOf(name);
    if (value === '' || (name === 'gres' && !value.startsWith('gpu'))) return undefined;
    const [, type] = take(name, /^(?:gpu|(?:gpu:)?(?:\d+|([a-z\d][\w-]*)(?::\d+)?))$/i);
    return { gpus: /(?:^|:)(\d+)(?:,|$)/.exec(value)?.[1] ?? '1', 'gpu-type': type };
  }

  take('nodes', /^1(-1)?$/);
  const tasks = Number(take('ntasks', COUNT)[0] ?? take('ntasks-per-node', COUNT)[0] ?? 1);
  const cpus = tasks * Number(take('cpus-per-task', COUNT)[0] ?? 1);
  const gpu = takeGpus('gpus') ?? takeGpus('gres') ?? takeGpus('gpus-per-node') ?? (tasks === 1 ? takeGpus('gpus-per-task') : undefined);
  const [, array, parallel] = IndexRanges.safeParse(valueOf('array').split('%')[0]).success
    ? take('array', /^([^%]+)(?:%([1-9]\d*))?$/)
    : [];
  const [time] = take('time', /^(?=.*[1-9])(\d+-)?\d+(:\d+){0,2}$/);
  const options = {
    name: take('job-name', /^\P{C}{1,120}$/u)[0],
    // Slurm does not pad an index.
    array: array?.replaceAll(/\b0+(?=\d)/g, ''),
    'max-parallel': parallel,
    cpus: cpus === 1 ? undefined : String(cpus),
    ...gpu,
    memory: takeMemory('mem', 1) ?? takeMemory('mem-per-cpu', cpus) ?? takeMemory('mem-per-gpu', Number(gpu?.gpus ?? 1)),
    time: time && durationOf(time),
  };
  return { options, tasks, dropped: Array.from(directives.values(), ({ text }) => text) };
}

/** The words of a command line. */
export function flagsOf(options: SlurmOptions): string[] {
  return Object.entries(options).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, value]));
}
