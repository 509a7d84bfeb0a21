import { rangesOf } from '#contract/jobs/index-ranges.ts';

/** Finds the variables of Slurm, and the array indexes of other schedulers, that a script reads, and the values that stand for them in a shard. */

/** What the job asks for. */
interface Allocation {
  readonly name: string;
  readonly array: string | undefined;
  readonly cpus: number;
  readonly tasks: number;
  readonly gpus: number;
  readonly memoryMiB: number;
}

/** The variables that the text names outside its comments and does not assign. `echo "NAME=$NAME"` is no assignment. */
export function slurmVariablesIn(source: string): string[] {
  const text = source.replaceAll(/^[ \t]*#.*|[ \t]#[ \t][^"'\r\n]*$/gm, '');
  const isAssigned = (name: string): boolean => new RegExp(String.raw`(^|[\s;(])${name} ?=(?![^;\n]*${name}|=)`).test(text);
  return [...new Set(text.match(/\b(SLURMD?_[A-Z\d_]+|PBS_ARRAY_?(ID|INDEX)|SGE_TASK_ID|LSB_JOBINDEX)\b/g))].filter(
    (name) => !isAssigned(name),
  );
}

function valuesOf({ name, array, cpus, tasks, gpus, memoryMiB }: Allocation): (readonly [RegExp, string | number | undefined])[] {
  const ranges = array === undefined ? undefined : rangesOf(array);
  return [
    [/^SUBMIT_DIR$/, '/work'],
    [/^(ARRAY_TASK_ID|(PBS|SGE|LSB)_.*)$/, ranges ? '{index}' : '{shard}'],
    [/^ARRAY_TASK_COUNT$/, '{shards}'],
    [/^ARRAY_TASK_MIN$/, ranges ? Math.min(...ranges.map(({ first }) => first)) : 0],
    [/^ARRAY_TASK_MAX$/, ranges && Math.max(...ranges.map(({ first, count, step }) => first + (count - 1) * step))],
    [/^ARRAY_TASK_STEP$/, ranges?.[0]?.step ?? 1],
    // Each task of an array has an id of its own, which scripts put into the names of their files.
    [/^JOB_?ID$/, '{shard}'],
    [/^JOB_NAME$/, name],
    [/^CPUS_PER_TASK$/, Math.ceil(cpus / tasks)],
    [/^(CPUS_ON_NODE|JOB_CPUS_PER_NODE)$/, Math.ceil(cpus)],
    [/^(NTASKS|NPROCS|N?TASKS_PER_NODE)$/, tasks],
    [/^GPUS(_ON_NODE|_PER_NODE)?$/, gpus],
    [/^MEM_PER_NODE$/, memoryMiB],
    [/^MEM_PER_CPU$/, Math.floor(memoryMiB / Math.ceil(cpus))],
    [/^(NNODES|JOB_NUM_NODES)$/, 1],
    [/^(ARRAY_JOB_ID|PROCID|LOCALID|NODEID|RESTART_COUNT)$/, 0],
    [/^((JOB_)?NODELIST|NODENAME|SUBMIT_HOST)$/, 'localhost'],
    [/^TMPDIR$/, '/tmp'],
  ];
}

/** The words of the `--env` options for these variables, and the variables for which a shard has no equivalent. */
export function slurmSettings(names: readonly string[], allocation: Allocation): { flags: string[]; unknown: string[] } {
  const values = valuesOf(allocation);
  const flags: string[] = [];
  const unknown: string[] = [];
  for (const name of names) {
    const value = values.find(([form]) => form.test(name.replace(/^SLURMD?_/, '')))?.[1];
    if (value === undefined) unknown.push(name);
    else flags.push('--env', `${name}=${value}`);
  }
  return { flags, unknown };
}
