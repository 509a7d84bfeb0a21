import type { FileWork } from '#contract/jobs/job-file.ts';
import { RUN_LIMITS } from '#contract/jobs/process-fields.ts';

import { type FlagLabels, flagValues } from '../../run-flags/flag-labels.ts';
import { flagsOf, translateDirectives } from './directives.ts';
import { slurmSettings, slurmVariablesIn } from './variables.ts';

/** Warns of what a script expects from Slurm and the job does not give it. */

/** Directives for Slurm's queue, logs and mail, which cannot change a result. */
const FOR_SLURM = /^(--(partition|account|qos|output|error|mail-|comment|hint|exclusive|(no-)?requeue)|-[pAqoe])/;

/** Silent once the job has an option for each directive that matters. */
export function directiveWarnings(job: FileWork, name: string, script: string, labels?: FlagLabels): string[] {
  const { options, dropped } = translateDirectives(script);
  const hasOneShard = 'count' in job.shards && job.shards.count === 1;
  const missing = flagsOf({
    ...(hasOneShard && { array: options.array }),
    ...(job.maxParallel === undefined && { 'max-parallel': options['max-parallel'] }),
    ...(job.resources?.cores === undefined && { cpus: options.cpus }),
    ...(job.resources?.gpu === undefined && { gpus: options.gpus }),
    ...(job.resources?.gpu?.type === undefined && { 'gpu-type': options['gpu-type'] }),
    ...(job.autoMemory === true && { memory: options.memory }),
    ...(job.limits.timeoutSeconds === RUN_LIMITS.timeoutSeconds && !/^(1d|24h|1440m)$/.test(options.time ?? '') && { time: options.time }),
  });
  if (missing.length === 0 && dropped.every((text) => FOR_SLURM.test(text))) return [];
  const others = dropped.length === 0 ? '' : `, and no option replaces ${dropped.join(', ')}`;
  return [`the #SBATCH lines of ${name} are ignored${others}${missing.length === 0 ? '' : `. Add ${flagValues(missing, labels)}`}`];
}

/** `sources` are the command and its scripts. */
export function variableWarnings(job: FileWork, sources: readonly string[], labels?: FlagLabels): string[] {
  const { name = 'job', env = {}, secrets = [], shards, resources, limits } = job;
  const unset = slurmVariablesIn(sources.join('\n')).filter((variable) => !(variable in env) && !secrets.includes(variable));
  if (unset.length === 0) return [];
  // A script that runs with and without Slurm tests such a variable, and would start srun if it were set.
  const isSwitch = (variable: string): boolean =>
    sources.some((text) => /\bsrun\b/.test(text) && new RegExp(String.raw`-[nzv] +"?\$?\{?${variable}\b`).test(text));
  const wanted = unset.filter((variable) => !isSwitch(variable));
  if (wanted.length === 0) return [`a shard has no ${unset.join(', ')}, so the script runs as it does without Slurm`];
  const translations = sources.map(translateDirectives);
  const { flags, unknown } = slurmSettings(wanted, {
    name,
    array:
      'array' in shards ? shards.array : 'count' in shards ? translations.find(({ options }) => options.array)?.options.array : undefined,
    cpus: resources?.cores ?? Math.max(...translations.map(({ options }) => Number(options.cpus ?? 1))),
    tasks: Math.max(...translations.map(({ tasks }) => tasks)),
    gpus: resources?.gpu?.count ?? 0,
    memoryMiB: limits.memoryMiB,
  });
  const words = [...flags, ...unknown.flatMap((each) => ['--env', `${each}=VALUE`])];
  return [`a shard has no ${unset.join(', ')}. Add ${flagValues(words, labels)}`];
}
