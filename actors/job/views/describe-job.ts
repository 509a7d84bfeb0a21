import { adaptsMemory } from '#actors/services/scheduling/memory.ts';
import type { JobDescription } from '#contract/api/job-description.ts';
import { inputLabel, type ShardReport } from '#contract/api/shard-reports.ts';
import { CLIENT_PATHS_VARIABLE } from '#contract/data/client-paths.ts';
import { CAPTURE_VARIABLE } from '#contract/environments/capture.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectReader } from '#runtime/objects/objects.ts';

import { readJobFiles } from './job-files.ts';

const MAX_NAMES = 4;
/** What sdk/workers/pack-workers.ts and the Python client add to the user's files. */
const WORKER_FILE = /^(?:\.corpgrid-worker\/|\.packages\/|\.corpgrid-(?:initializer|setup)$)/;
const MODULE_FOLDER = /^\.corpgrid-module\//;

type FirstReports = (count: number) => Promise<readonly ShardReport[]>;

/** Resolves to null if an object is missing or damaged. A job can still be described after its objects were lost. */
function orNull<T>(reading: Promise<T>): Promise<T | null> {
  return reading.catch((error: unknown) =>
    error instanceof GridError && (error.code === 'OBJECT_MISSING' || error.code === 'BAD_BUNDLE') ? null : Promise.reject(error),
  );
}

async function describeShards(spec: JobSpec, firstReports: FirstReports): Promise<JobDescription['shards']> {
  const { shards } = spec;
  if ('each' in shards) return { per: 'file', count: null, examples: shards.each, hasMore: false };
  if (spec.open !== undefined) return { per: 'call', count: null, examples: [], hasMore: false };
  const all = { count: mapShardCount(spec), hasMore: false };
  if ('array' in shards) return { per: 'index', ...all, examples: [shards.array] };
  if ('grid' in shards) return { per: 'combination', ...all, examples: Object.keys(shards.grid) };
  if (!('table' in shards)) return { per: 'inputs' in shards || 'outputsOf' in shards ? 'input' : 'count', ...all, examples: [] };
  const { sources = [], columns, placeFiles } = shards.table;
  if (sources.length > 1) return { per: 'combination', ...all, examples: [...(placeFiles === true ? ['file'] : []), ...columns] };
  const inputs = ((await orNull(firstReports(Math.min(all.count, MAX_NAMES)))) ?? []).map(({ input }) => input);
  const per = placeFiles === true || inputs[0]?.file !== undefined ? 'file' : 'row';
  if (per === 'row' && columns.length > 0) return { per, ...all, examples: columns };
  return { per, count: all.count, examples: per === 'file' ? inputs.map(inputLabel) : [], hasMore: all.count > inputs.length };
}

/** Recognizes the worker programs of the client libraries by their commands. */
function describeCalls({ run, worker, deployment }: JobSpec): JobDescription['calls'] {
  if (worker === undefined || run === undefined || typeof run === 'string') return undefined;
  const [program, first = '', second = ''] = run;
  if (program === 'python' && first === '-m' && second === 'corpgrid._worker') return { by: 'python' };
  if (program !== 'node' || !first.startsWith('.corpgrid-worker/')) return undefined;
  return { by: deployment === undefined ? 'workers' : 'deployment', module: second.replace(MODULE_FOLDER, '') };
}

/** Without those that a client has added for itself. One of them has the variables of its user's shell. */
function shownVariables(env: JobSpec['env'] = {}, isPython: boolean): JobSpec['env'] {
  const own = [CAPTURE_VARIABLE, CLIENT_PATHS_VARIABLE, ...(isPython ? ['PYTHONPATH', 'GRID_CLIENT_PYTHON'] : [])];
  const shown = Object.entries(env).filter(([name]) => !own.includes(name));
  return shown.length === 0 ? undefined : Object.fromEntries(shown);
}

async function describeFiles(objects: Pick<ObjectReader, 'open'>, spec: JobSpec, hasCalls: boolean): Promise<JobDescription['files']> {
  const listed = await orNull(readJobFiles(objects, spec));
  if (listed === null) return null;
  const sizes = new Map<string, number>();
  for (const entry of listed.bundles.flatMap(({ entries }) => entries)) {
    if (entry.type !== 'file' || (hasCalls && WORKER_FILE.test(entry.path))) continue;
    sizes.set(hasCalls ? entry.path.replace(MODULE_FOLDER, '') : entry.path, entry.size);
  }
  const bytes = [...sizes.values()].reduce((sum, size) => sum + size, 0);
  return { count: sizes.size, bytes, first: [...sizes.keys()].slice(0, MAX_NAMES) };
}

/** `firstReports` reads the reports of the job's first shards. */
export async function describeJob(objects: Pick<ObjectReader, 'open'>, spec: JobSpec, firstReports: FirstReports): Promise<JobDescription> {
  const { run, module, args, outputs, env, limits, resources, maxParallel, network, mounts, secrets } = spec;
  const calls = describeCalls(spec);
  return {
    command: run ?? [`sha256:${module?.sha256}`, ...args],
    kind: spec.build === undefined ? (run === undefined ? spec.kind : 'command') : 'build',
    calls,
    inputPatterns: spec.fileRoles?.each,
    shards: await describeShards(spec, firstReports),
    files: await describeFiles(objects, spec, calls !== undefined),
    stdinBytes: spec.stdin?.size,
    outputs,
    env: shownVariables(env, calls?.by === 'python'),
    limits,
    autoMemory: adaptsMemory(spec) || undefined,
    resources,
    retries: spec.maxFailures - 1,
    maxParallel,
    copies: spec.copies,
    os: spec.constraints?.os,
    pools: spec.constraints?.pools,
    trusted: spec.constraints?.trusted,
    network,
    mounts,
    secrets,
  };
}
