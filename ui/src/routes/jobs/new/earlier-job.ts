import { isBucketUrl, type JobBuckets } from '#contract/data/buckets.ts';
import { CAPTURE_VARIABLE } from '#contract/environments/capture.ts';
import { commandText } from '#contract/jobs/command-text.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { NO_OUTPUTS, RUN_LIMITS } from '#contract/jobs/process-fields.ts';
import { durationText } from '#sdk/client/run-flags/units.ts';
import { hasAutoMemory } from '#contract/agent/auto-memory.ts';

import type { FileOrder } from '../../../worker/again/merged-files.ts';
import { type CommandRequest, emptyForm, type JobForm, linesOf, requestOf } from './job-form.ts';

/** "Run again": the form filled in from an earlier job. Only the fields that the user changes replace parts of that job's spec. */

export interface Earlier extends FileOrder {
  readonly id: string;
  /** Set if the job is this schedule's. */
  readonly schedule?: { readonly name: string; readonly tenant: string } | undefined;
  readonly changed: readonly (keyof JobForm)[];
  /** The new job keeps the results, as with `corpgrid retry --failed --update`. */
  readonly isRetry?: boolean;
}

/** Form fields that are converted to the spec together, so a change of one counts as a change of all. */
const GROUPS: readonly (readonly (keyof JobForm)[])[] = [
  ['conda', 'pip', 'npm', 'image'],
  ['script', 'os'],
  ['out', 'prune'],
  ['gpus', 'gpuMemory', 'gpuType'],
];

const SOURCE_FIELDS: readonly (keyof JobForm)[] = ['source', 'each', 'csv', 'jsonl', 'array'];

/** The field has one variable per line, so a value with a line break stays as it is, unless the field sets it. */
const isHidden = ([name, value]: [string, string]): boolean => name === CAPTURE_VARIABLE || value.includes('\n');

const sizeFlag = (mib: number): string => (mib % 1024 === 0 ? `${mib / 1024}G` : `${mib}M`);

function sourceOf({ shards, fileRoles: { each, csv, jsonl } = {} }: JobSpec): Partial<JobForm> {
  if ('array' in shards) return { source: 'array', array: shards.array };
  if (each !== undefined) return { source: 'each', each: each.join('\n') };
  if (csv !== undefined) return { source: 'csv', csv };
  if (jsonl !== undefined) return { source: 'jsonl', jsonl };
  return { source: 'count' in shards && shards.count === 1 && !('outputsOf' in shards) ? 'single' : 'earlier' };
}

/** Why the form cannot derive this job's shards from its files. Null if it can, or if they do not come from files. */
export function fixedShardsNote(spec: JobSpec): string | null {
  const { shards } = spec;
  if (sourceOf(spec).source !== 'earlier') return null;
  if ('each' in shards || 'outputsOf' in shards) return 'the shards come from other jobs or a bucket, so added files do not change them';
  if ('inputs' in shards)
    return 'the shards read joined files or another job’s outputs, which added files do not change. Use the tab “Job file” for that';
  if (!('table' in shards)) return null;
  return shards.table.placeFiles
    ? 'the job does not record its pattern, so a new file gets no shard. To give it one, choose “Once per file” under “Run”'
    : 'the job does not record which file its rows came from, so they stay as before. To change them, choose that file under “Run”';
}

export function formOf(spec: JobSpec): JobForm {
  const { environment, limits, resources } = spec;
  const list = (items: readonly string[] | undefined): string => items?.join(', ') ?? '';
  const npm = Object.entries(environment?.npm?.manifest.dependencies ?? {}).map(([name, version]) => `${name}@${version}`);
  return {
    ...emptyForm(),
    script: commandText(spec.run ?? ''),
    name: spec.name,
    ...sourceOf(spec),
    output: spec.outputs?.join('\n') ?? ((spec.changes ?? spec.worker) ? '' : NO_OUTPUTS),
    input: spec.buckets?.inputs?.join('\n') ?? '',
    out: spec.buckets?.out ?? '',
    prune: spec.buckets?.prune === true,
    cache: spec.cache === true,
    env: Object.entries(spec.env ?? {})
      .flatMap((variable) => (isHidden(variable) ? [] : variable.join('=')))
      .join('\n'),
    conda: list(environment?.conda),
    pip: list(environment?.pip),
    npm: list(npm),
    image: environment?.image ?? '',
    cpus: String(resources?.cores ?? ''),
    memory: hasAutoMemory(spec) ? '' : sizeFlag(limits.memoryMiB),
    gpus: String(resources?.gpu?.count ?? ''),
    gpuMemory: resources?.gpu?.minMemoryMiB === undefined ? '' : sizeFlag(resources.gpu.minMemoryMiB),
    gpuType: resources?.gpu?.type ?? '',
    time: limits.timeoutSeconds === RUN_LIMITS.timeoutSeconds ? '' : durationText(limits.timeoutSeconds),
    retries: spec.maxFailures > 1 ? String(spec.maxFailures - 1) : '',
    quorum: spec.quorum > 1 ? String(spec.quorum) : '',
    maxParallel: String(spec.maxParallel ?? ''),
    copies: spec.copies === false ? 'off' : '',
    watch: spec.watch === false ? 'off' : '',
    power: spec.constraints?.power === 'any' ? 'any' : '',
    os: list(spec.constraints?.os?.map((system) => ({ linux: 'linux', darwin: 'macos', win32: 'windows' })[system])),
    uses: list(Object.entries(resources?.uses ?? {}).map(([name, amount]) => `${name}=${amount}`)),
    pool: list(spec.constraints?.pools),
    allowHost: list(spec.network?.allow),
    secret: list(spec.secrets),
    mount: list(spec.mounts),
  };
}

/** The request that packs what the user changed. An unchanged field is not parsed, because its text may not represent it exactly. */
export function requestAgain(
  order: Omit<Earlier, 'changed' | 'source' | 'isSameSource'>,
  form: JobForm,
): CommandRequest & { earlier: Earlier } {
  const before = formOf(order.spec);
  const edited = (Object.keys(before) as (keyof JobForm)[]).filter((field) => form[field] !== before[field]);
  const isSameSource = !edited.some((field) => field === 'source' || field === form.source);
  const changed = edited
    .filter((field) => !SOURCE_FIELDS.includes(field))
    .flatMap((field) => GROUPS.find((group) => group.includes(field)) ?? field);
  const source = fileSourceOf(form);
  const packed = isSameSource || source ? changed : [...changed, ...SOURCE_FIELDS];
  const { command, flags } = requestOf(
    { ...emptyForm(), ...Object.fromEntries(packed.map((field) => [field, form[field]])), script: form.script },
    true,
  );
  return {
    command,
    flags: changed.includes('conda') ? flags : { ...flags, environment: false },
    earlier: { ...order, changed: isSameSource ? changed : [...changed, 'source'], source: source ?? {}, isSameSource },
  };
}

/** Null unless the form's shards come from its files. */
export function fileSourceOf({ source, each, csv, jsonl }: JobForm): Earlier['source'] | null {
  if (source === 'each') return linesOf(each).some(isBucketUrl) ? null : { each: linesOf(each) };
  return source === 'csv' ? { csv } : source === 'jsonl' ? { jsonl } : null;
}

/** The earlier spec with the changed parts of `packed`. It still has the earlier files. */
export function withEarlier({ spec, changed }: Earlier, packed: Partial<JobSpec>): JobSpec {
  const gpu = packed.resources?.gpu && { ...spec.resources?.gpu, minMemoryMiB: undefined, type: undefined, ...packed.resources.gpu };
  const inBuckets = (now: JobSpec, field: keyof JobBuckets): object => ({
    buckets: (now.buckets ?? packed.buckets) && { ...now.buckets, [field]: packed.buckets?.[field] },
  });
  const hidden = Object.entries(spec.env ?? {}).filter(isHidden);
  const changes: Partial<Record<keyof JobForm, (now: JobSpec) => object>> = {
    script: () => ({ run: packed.run }),
    name: () => ({ name: packed.name }),
    source: (now) => ({ shards: packed.shards, ...inBuckets(now, 'each') }),
    input: (now) => inBuckets(now, 'inputs'),
    out: (now) => inBuckets(now, 'out'),
    prune: (now) => inBuckets(now, 'prune'),
    cache: () => ({ cache: packed.cache }),
    output: () => ({ outputs: packed.outputs, changes: packed.changes }),
    env: () => ({ env: hidden.length === 0 ? packed.env : { ...Object.fromEntries(hidden), ...packed.env } }),
    conda: (now) => ({
      environment: packed.environment,
      builtEnvironment: undefined,
      fileRoles: { ...now.fileRoles, packages: packed.fileRoles?.packages },
      env: packed.env ? { ...now.env, ...packed.env } : now.env,
    }),
    cpus: (now) => ({ resources: { ...now.resources, cores: packed.resources?.cores } }),
    uses: (now) => ({ resources: { ...now.resources, uses: packed.resources?.uses } }),
    gpus: (now) => ({ resources: { ...now.resources, gpu } }),
    memory: (now) => ({ limits: { ...now.limits, memoryMiB: packed.limits?.memoryMiB }, autoMemory: packed.autoMemory }),
    time: (now) => ({ limits: { ...now.limits, timeoutSeconds: packed.limits?.timeoutSeconds } }),
    retries: () => ({ maxFailures: packed.maxFailures }),
    quorum: () => ({ quorum: packed.quorum, trust: undefined }),
    maxParallel: () => ({ maxParallel: packed.maxParallel }),
    copies: () => ({ copies: packed.copies }),
    watch: () => ({ watch: packed.watch }),
    power: (now) => ({ constraints: { ...now.constraints, power: packed.constraints?.power } }),
    os: (now) => ({ constraints: { ...now.constraints, os: packed.constraints?.os } }),
    pool: (now) => ({ constraints: { ...now.constraints, pools: packed.constraints?.pools } }),
    allowHost: (now) => ({ network: packed.network || now.network?.grid ? { ...now.network, allow: packed.network?.allow } : undefined }),
    secret: () => ({ secrets: packed.secrets }),
    mount: () => ({ mounts: packed.mounts }),
  };
  return changed.reduce<JobSpec>((now, field) => ({ ...now, ...changes[field]?.(now) }), spec);
}
