import type { FileWork } from '#contract/jobs/job-file.ts';
import { RUN_LIMITS } from '#contract/jobs/process-fields.ts';
import { GridError } from '#runtime/errors.ts';

import { type FlagLabels, flagValues } from '../../run-flags/flag-labels.ts';
import { flagsOf, translateDirectives } from './directives.ts';
import { slurmSettings, slurmVariablesIn } from './variables.ts';

const TASK_VARIABLE = /^(SLURM_ARRAY_TASK_ID|PBS_ARRAY_?(ID|INDEX)|SGE_TASK_ID|LSB_JOBINDEX)$/;
/** The array of PBS, Torque or Grid Engine. */
const OTHER_ARRAY = /^#(?:PBS +-[Jt]|\$ +-t) +(\d[\d,:-]*)/m;

/**
 * Refuses a job that would run the array of another scheduler once, or without its index.
 *
 * @param sources the command, and the scripts that it starts
 * @param usesValues whether the shards get their values in another way, which an unset index may fall back to
 */
export function checkArray(job: FileWork, sources: readonly string[], usesValues: boolean, labels?: FlagLabels): void {
  const { name = 'job', env = {}, secrets = [], shards, resources, limits } = job;
  if (Object.keys(env).some((variable) => TASK_VARIABLE.test(variable))) return;
  const text = sources.join('\n');
  const translations = sources.map(translateDirectives);
  const { options, tasks } = translations.find((each) => each.options.array !== undefined) ?? translateDirectives('');
  const declared = options.array ?? OTHER_ARRAY.exec(text)?.[1];
  const unset = slurmVariablesIn(text).filter((variable) => !(variable in env) && !secrets.includes(variable));
  const index = unset.find((variable) => TASK_VARIABLE.test(variable));
  const hasOneShard = 'count' in shards && shards.count === 1;
  if (hasOneShard ? declared === undefined : index === undefined) return;
  const isTested = (variable: string): boolean => new RegExp(String.raw`-[nzv] +"?\$?\{?${variable}\b|\{${variable}:?[-=]`).test(text);
  if (!hasOneShard && usesValues && (isTested(index ?? '') || !new RegExp(String.raw`\$\{?${index}\b`).test(text))) return;

  const missing = flagsOf({
    ...(hasOneShard && { array: declared }),
    ...(job.maxParallel === undefined && { 'max-parallel': options['max-parallel'] }),
    ...(resources?.cores === undefined && { cpus: options.cpus }),
    ...(resources?.gpu === undefined && { gpus: options.gpus, 'gpu-type': options['gpu-type'] }),
    ...(job.autoMemory === true && { memory: options.memory }),
    ...(limits.timeoutSeconds === RUN_LIMITS.timeoutSeconds && { time: options.time }),
  });
  // A script that runs with and without Slurm tests such a variable, and would start srun if it were set.
  const isSwitch = (variable: string): boolean => variable !== index && /\bsrun\b/.test(text) && isTested(variable);
  // A program that the script starts may read the index too.
  const wanted = [
    ...unset.filter((variable) => !isSwitch(variable)),
    ...(index === undefined && options.array ? ['SLURM_ARRAY_TASK_ID'] : []),
  ];
  const { flags } = slurmSettings(wanted, {
    name,
    array: 'array' in shards ? shards.array : hasOneShard ? declared : undefined,
    cpus: resources?.cores ?? Number(options.cpus ?? 1),
    tasks,
    gpus: resources?.gpu?.count ?? Number(options.gpus ?? 0),
    memoryMiB: limits.memoryMiB,
  });
  const message = hasOneShard
    ? `the script declares the array ${declared} for another scheduler, but would run only once`
    : `the command reads ${index}, which a shard does not have`;
  throw new GridError('BAD_SPEC', message, { path: 'run', fix: `Add ${flagValues([...missing, ...flags], labels)}` });
}
