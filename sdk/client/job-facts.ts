import type { JobDescription } from '#contract/api/job-description.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { targetsText } from '#contract/api/notices.ts';
import { systemName } from '#contract/jobs/requirements.ts';

import { counted, sizeText } from './pack/amounts.ts';
import { durationText } from './run-flags/units.ts';

/** What a job was submitted with, in the words of both the CLI and the web UI. */

export interface JobFact {
  readonly label: 'Shards' | 'Files' | 'Outputs' | 'Environment' | 'Variables' | 'Limits' | 'Access' | 'Notify';
  readonly text: string;
}

const MIB = 1024 * 1024;
const PER: Readonly<Record<Exclude<JobDescription['shards']['per'], 'count'>, string>> = {
  file: 'one per file',
  row: 'one per row',
  index: 'one per index',
  combination: 'one per combination',
  input: 'one per input',
  call: 'appended by its client',
};

const joined = (parts: readonly (string | false | undefined)[], by = ', '): string => parts.filter(Boolean).join(by);

/** What the user called. It takes the place of the command that starts a client library's worker program. */
export function callsText(calls: NonNullable<JobDescription['calls']>): string {
  if (calls.by === 'python') return 'Python functions, called through corpgrid.Executor';
  return calls.by === 'workers'
    ? `functions of ${calls.module}, called through grid.workers`
    : `actors of ${calls.module}, for a deployment`;
}

function shardsText({ calls, shards: { per, count, examples, hasMore } }: JobDescription): string {
  if (calls !== undefined) return calls.by === 'deployment' ? '' : 'one per batch of calls';
  if (per === 'count') return count === 1 ? '' : String(count);
  const names = joined([...examples, hasMore && examples.length > 0 && '…']);
  return joined([joined([count !== null && String(count), PER[per]]), names], per === 'row' || per === 'combination' ? ' of ' : ': ');
}

function filesText({ files, stdinBytes }: JobDescription): string {
  if (files === null) return 'missing from the object store';
  const names = joined([...files.first, files.count > files.first.length && '…']);
  const all = files.count > 0 && `${names} (${joined([files.count > 1 && counted(files.count, 'file'), sizeText(files.bytes)])})`;
  return joined([all, stdinBytes !== undefined && `${sizeText(stdinBytes)} of standard input`], '; ');
}

function limitsText(
  { limits, autoMemory, resources, retries, maxParallel, copies, os, pools }: JobDescription,
  { quorum, maxError, priority = 0 }: JobSummary,
): string {
  const { count: gpus, type, minMemoryMiB } = resources?.gpu ?? {};
  const gpuType = type === undefined ? '' : ` of the type ${type}`;
  const gpuSize = minMemoryMiB === undefined ? '' : ` with at least ${sizeText(minMemoryMiB * MIB)}`;
  const perShard = [
    `${resources?.cores ?? 1} ${(resources?.cores ?? 1) === 1 ? 'core' : 'cores'}`,
    gpus !== undefined && counted(gpus, 'GPU') + gpuType + gpuSize,
    ...Object.entries(resources?.uses ?? {}).map(([name, amount]) => `${amount} of ${name}`),
    autoMemory ? 'automatic memory' : `${sizeText(limits.memoryMiB * MIB)} of memory`,
    limits.scratchMiB !== undefined && `${sizeText(limits.scratchMiB * MIB)} of disk`,
    limits.processes !== undefined && `${limits.processes} processes`,
  ];
  const others = [
    `${joined(perShard)} and at most ${durationText(limits.timeoutSeconds)} per shard`,
    retries > 0 && `${retries} ${retries === 1 ? 'retry' : 'retries'}`,
    maxParallel !== undefined && `${maxParallel} at once`,
    copies === false && 'no spare copies',
    maxError === undefined ? quorum > 1 && `quorum ${quorum}` : `error at most ${maxError}`,
    os && `on ${os.map(systemName).join(' or ')}`,
    priority !== 0 && `priority ${priority}`,
    pools && `in ${pools.length === 1 ? 'pool' : 'pools'} ${pools.join(', ')}`,
  ];
  return joined(others, '; ');
}

function accessText({ network, mounts, secrets }: JobDescription): string {
  const named = (label: string, names: readonly string[] | undefined): string | undefined => names && `${label} ${names.join(', ')}`;
  const models = network?.grid === true && 'the grid’s models';
  return joined([named('hosts', network?.allow), models, named('shared folders', mounts), named('secrets', secrets)], '; ');
}

/** The labelled lines that describe a job's settings, apart from its command. Empty ones are left out. */
export function jobFacts(description: JobDescription, summary: JobSummary): JobFact[] {
  const variables = Object.entries(description.env ?? {}).map(([name, value]) => (value === null ? name : `${name}=${value}`));
  const { inputs = [], each, out } = summary.buckets ?? {};
  const facts: JobFact[] = [
    {
      label: 'Shards',
      text: joined(
        [shardsText(description), description.shards.count !== null && each && `from ${joined(each)}`, summary.hasMerge && 'then a merge'],
        '; ',
      ),
    },
    { label: 'Files', text: joined([filesText(description), joined(inputs)], '; ') },
    {
      label: 'Outputs',
      text: joined(
        [
          joined(
            (description.outputs ?? (summary.hasChanges ? ['.'] : [])).map((pattern) => (pattern === '.' ? 'all changed files' : pattern)),
          ),
          out && `destination: ${out}`,
        ],
        '; ',
      ),
    },
    { label: 'Environment', text: summary.environment?.name ?? '' },
    { label: 'Variables', text: joined(variables, ' ') },
    { label: 'Limits', text: limitsText(description, summary) },
    { label: 'Access', text: accessText(description) },
    { label: 'Notify', text: targetsText(description.notify) },
  ];
  return facts.filter(({ text }) => text !== '');
}
