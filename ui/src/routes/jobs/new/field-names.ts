import { type FlagLabels, flagName } from '#sdk/client/run-flags/flag-labels.ts';

/** The labels of the job form's fields, by the flag of `corpgrid run` that they stand for. */
const LABELS = {
  '--each': 'Files that match',
  '--csv': 'CSV file',
  '--jsonl': 'JSONL file',
  '--array': 'Indexes',
  '--output': 'Output files',
  '--name': 'Name',
  '--cache': 'Reuse the results of unchanged shards',
  '--conda': 'conda packages',
  '--pip': 'pip packages',
  '--npm': 'npm packages',
  '--image': 'Container image',
  '--env': 'Variables',
  '--cpus': 'Cores per shard',
  '--memory': 'Memory per shard',
  '--gpus': 'GPUs per shard',
  '--gpu-memory': 'GPU size',
  '--gpu-type': 'GPU type',
  '--time': 'Time limit',
  '--retries': 'Retries',
  '--quorum': 'Quorum',
  '--max-parallel': 'Shards at once',
  '--uses': 'Counted resources',
  '--os': 'Systems',
  '--pool': 'Device pools',
  '--power': 'Power',
  '--copies': 'Spare copies',
  '--watch': 'Watch for missing files',
  '--allow-host': 'Hosts',
  '--secret': 'Secrets',
  '--mount': 'Shared folders',
  '--notify': 'Notify',
} as const;

/** The label and the name of a field. Errors have the flag as their path, by which the form focuses the field. */
export function fieldOf(flag: keyof typeof LABELS): { label: string; name: string } {
  return { label: LABELS[flag], name: flag };
}

/** For the advice of the code that packs a job. Added files take the place of `--input`. */
export const FORM_LABELS: FlagLabels = { ...LABELS, '--input': 'Add files' };

/** The field of a flag, as a message names it. Anything else, such as a field of a job file, keeps its name. */
export function fieldName(flag: string): string {
  return flagName(flag, FORM_LABELS);
}
