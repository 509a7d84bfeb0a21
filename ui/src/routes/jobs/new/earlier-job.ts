import type { JobBuckets } from '#contract/data/buckets.ts';
import { commandText } from '#contract/jobs/command-text.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { durationText } from '#sdk/client/run-flags/units.ts';
import { hasAutoMemory } from '#contract/agent/auto-memory.ts';

import { type CommandRequest, emptyForm, type JobForm, requestOf } from './job-form.ts';

/** "Run again": the form filled in from an earlier job. Only the fields that the user changes replace parts of that job's spec. */

export interface Earlier {
  readonly spec: JobSpec;
  readonly changed: readonly (keyof JobForm)[];
  readonly keepsFiles: boolean;
}

/** Form fields that are converted to the spec together, so a change of one counts as a change of all. */
const GROUPS: readonly (readonly (keyof JobForm)[])[] = [
  ['source', 'each', 'csv', 'jsonl', 'array'],
  ['conda', 'pip', 'npm', 'image'],
  ['script', 'os'],
  ['out', 'prune'],
  ['gpus', 'gpuMemory', 'gpuType'],
];

const sizeFlag = (mib: number): string => (mib % 1024 === 0 ? `${mib / 1024}G` : `${mib}M`);

export function formOf(spec: JobSpec): JobForm {
  const { shards, environment, limits, resources } = spec;
  const list = (items: readonly string[] | undefined): string => items?.join(', ') ?? '';
  const npm = Object.entries(environment?.npm?.manifest.dependencies ?? {}).map(([name, version]) => `${name}@${version}`);
  const isOnce = 'count' in shards && shards.count === 1 && !('outputsOf' in shards);
  return {
    ...emptyForm(),
    script: commandText(spec.run ?? ''),
    name: spec.name,
    ...('array' in shards ? { source: 'array', array: shards.array } : { source: isOnce ? 'single' : 'earlier' }),
    output: spec.outputs?.join('\n') ?? '',
    input: spec.buckets?.inputs?.join('\n') ?? '',
    out: spec.buckets?.out ?? '',
    prune: spec.buckets?.prune === true,
    cache: spec.cache === true,
    env: Object.entries(spec.env ?? {})
      .map(([name, value]) => `${name}=${value}`)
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
    time: durationText(limits.timeoutSeconds),
    retries: spec.maxFailures > 1 ? String(spec.maxFailures - 1) : '',
    quorum: spec.quorum > 1 ? String(spec.quorum) : '',
    maxParallel: String(spec.maxParallel ?? ''),
    copies: spec.copies === false ? 'off' : '',
    watch: spec.watch === false ? 'off' : '',
    power: spec.constraints?.power === 'any' ? 'any' : '',
    os: list(spec.constraints?.os),
    uses: list(Object.entries(resources?.uses ?? {}).map(([name, amount]) => `${name}=${amount}`)),
    pool: list(spec.constraints?.pools),
    allowHost: list(spec.network?.allow),
    secret: list(spec.secrets),
    mount: list(spec.mounts),
  };
}

/** The request that packs what the user changed. An unchanged field is not parsed, because its text may not represent it exactly. */
export function requestAgain(
  spec: JobSpec,
  form: JobForm,
  files: { areAdded: boolean; areKept: boolean },
): CommandRequest & { earlier: Earlier } {
  const before = formOf(spec);
  const edited = (Object.keys(before) as (keyof JobForm)[]).filter((field) => form[field] !== before[field]);
  const changed = [...new Set(edited.flatMap((field) => GROUPS.find((group) => group.includes(field)) ?? field))];
  const { command, flags } = requestOf(
    { ...emptyForm(), ...Object.fromEntries(changed.map((field) => [field, form[field]])), script: form.script },
    files.areAdded,
  );
  return {
    command,
    flags: changed.includes('conda') ? flags : { ...flags, environment: false },
    earlier: { spec, changed: changed.filter((field) => field !== 'source' || form.source !== 'earlier'), keepsFiles: files.areKept },
  };
}

/** The earlier spec with the changed parts of `packed`. Added files take precedence over the earlier ones. */
export function withEarlier({ spec, changed, keepsFiles }: Earlier, packed: Partial<JobSpec>): object {
  const gpu = packed.resources?.gpu && { ...spec.resources?.gpu, minMemoryMiB: undefined, type: undefined, ...packed.resources.gpu };
  const inBuckets = (now: JobSpec, field: keyof JobBuckets): object => ({
    buckets: (now.buckets ?? packed.buckets) && { ...now.buckets, [field]: packed.buckets?.[field] },
  });
  const changes: Partial<Record<keyof JobForm, (now: JobSpec) => object>> = {
    script: () => ({ run: packed.run }),
    name: () => ({ name: packed.name }),
    source: (now) => ({ shards: packed.shards, ...inBuckets(now, 'each') }),
    input: (now) => inBuckets(now, 'inputs'),
    out: (now) => inBuckets(now, 'out'),
    prune: (now) => inBuckets(now, 'prune'),
    cache: () => ({ cache: packed.cache }),
    output: () => ({ outputs: packed.outputs }),
    env: () => ({ env: packed.env }),
    conda: (now) => ({
      environment: packed.environment,
      builtEnvironment: undefined,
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
  const bundles = [...(keepsFiles ? (spec.bundles ?? []) : []), ...(packed.bundles ?? [])];
  // One list has the times of all files, so a mixture of earlier and added files gets none.
  const hasEarlierFiles = (keepsFiles && spec.bundles !== undefined) || ('table' in spec.shards && !changed.includes('source'));
  const earlierTimes = packed.fileTimes === undefined ? spec.fileTimes : undefined;
  const start = {
    ...spec,
    bundles: bundles.length === 0 ? undefined : bundles,
    fileTimes: hasEarlierFiles ? earlierTimes : packed.fileTimes,
  };
  return changed.reduce<JobSpec>((now, field) => ({ ...now, ...changes[field]?.(now) }), start);
}
