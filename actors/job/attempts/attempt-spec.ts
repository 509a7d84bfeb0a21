import { readerOf } from '#actors/services/ownership/reader.ts';
import { isInteractive } from '#actors/services/scheduling/job-rules.ts';
import type { AttemptSpec, ProcessSpec } from '#contract/agent/agent-link.ts';
import { hasAutoMemory } from '#contract/agent/auto-memory.ts';
import type { DataTerms } from '#contract/agent/erasure-link.ts';
import type { ListedObject } from '#contract/agent/peer-link.ts';
import type { Disturbance } from '#contract/agent/vitals.ts';
import type { KernelLaunch, KernelSettings } from '#contract/jobs/kernels/gpu-kernel.ts';
import { inputLine } from '#contract/jobs/input-list.ts';
import { argumentsOf, hasRandomIds, inputOf, isWatched, mapShardCount, type JobSpec } from '#contract/jobs/job-spec.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { reservationOf, usesCountedResources } from '#contract/jobs/requirements.ts';
import { parametersOf, shardCommandOf } from '#contract/jobs/shard-command.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { INLINE_LIMIT, type Body, type ObjectRef } from '#contract/primitives.ts';
import { inputDigestOf } from '#contract/receipts/receipt.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import { restrictTo } from '#runtime/objects/signed-url.ts';
import type { AppendedShard } from '#store/appended-shards.ts';
import type { JobRow } from '#store/rows.ts';
import type { Lease } from '#store/claims.ts';
import { programOf, settingsOf } from '#store/program.ts';

import { type Address, inlineBody, processSpecOf, rowBody } from './process-spec.ts';

/** Long enough for an agent that was offline over a weekend. A long validity is safe, because the agent checks the object's hash. */
const URL_TTL_SECONDS = 72 * 3600;

export function isMergeShard(spec: JobSpec, index: number): boolean {
  return spec.merge !== undefined && index === mapShardCount(spec);
}

export function moduleOf(spec: JobSpec, index: number): ObjectRef {
  return isMergeShard(spec, index) && spec.merge ? spec.merge.module : programOf(spec);
}

/** The input objects of one shard, in order. `outputs` are those of the map shards, needed for the merge shard only. */
function inputsOf(spec: JobSpec, index: number, outputs: readonly ObjectRef[]): readonly ObjectRef[] {
  if (isMergeShard(spec, index)) return outputs;
  const ref = inputOf(spec, index);
  return ref === undefined ? [] : [ref];
}

/** The arguments, followed by the values of a parameter grid or an array that reach the program in another way. */
function signedArguments(spec: JobSpec, index: number): string[] {
  const args = argumentsOf(spec, index);
  const hasOtherValues = 'array' in spec.shards || ('grid' in spec.shards && settingsOf(spec) !== null);
  if (!hasOtherValues || isMergeShard(spec, index)) return args;
  return [...args, ...Array.from(parametersOf(spec, index, null), ([name, value]) => `${name}=${value}`)];
}

/** The input digest that a vote on this shard signs. */
export function inputDigest(spec: JobSpec, index: number, outputs: readonly ObjectRef[]): string {
  // The vote also signs the shard's index, so the hash of the table determines the row.
  const table = 'table' in spec.shards && !isMergeShard(spec, index) ? [spec.shards.table.object] : [];
  // The file times are no part of the settings, whose hash identifies the command for reputation and for `cache`.
  const shared = [settingsOf(spec) ?? [], spec.fileTimes ?? [], spec.received?.times?.own ?? []].flat();
  const inputs = [...inputsOf(spec, index, outputs), ...table, ...shared].map(({ sha256 }) => sha256);
  return inputDigestOf({ args: signedArguments(spec, index), inputs, framed: isMergeShard(spec, index) }, sha256);
}

export async function addressedBody(ref: ObjectRef, objects: Objects): Promise<Body> {
  return { ...ref, get: await objects.presignGet(ref, URL_TTL_SECONDS) };
}

/** Larger input lists are stored as an object. A message may have 8 MiB. */
const MESSAGE_BYTES = 5 * 1024 ** 2;
/** The size of the signed URL of an input that is not inline. */
const ADDRESS_BYTES = 1_024;
/** Inputs of a merge shard that are read and signed at once. */
const MERGE_INPUTS_AT_ONCE = 500;

type Input = Pick<AttemptSpec, 'input' | 'inputList'>;

/** What a merge shard reads: the outputs of all others, in a list when they are too many for a message. */
async function mergedInput(outputs: readonly ObjectRef[], tools: CommandTools, reader: string | null): Promise<Input> {
  const size = outputs.reduce((sum, ref) => sum + ADDRESS_BYTES + (ref.size > INLINE_LIMIT ? 0 : ref.size), 0);
  if (size <= MESSAGE_BYTES) {
    const input: Body[] = [];
    for await (const bodies of bodiesOf(outputs, tools)) input.push(...bodies);
    return { input };
  }
  // The list's hash is known only now. Record it, because the sweep may be about to delete the same list of an earlier attempt.
  const list = await tools.objects.put(linesOf(outputs, tools, reader));
  await tools.record(list);
  return { input: [], inputList: await addressedBody(list, tools.objects) };
}

async function* bodiesOf(outputs: readonly ObjectRef[], { objects, smallOutputs }: CommandTools): AsyncGenerator<Body[]> {
  for (let from = 0; from < outputs.length; from += MERGE_INPUTS_AT_ONCE) {
    const small = await smallOutputs({ from, to: from + MERGE_INPUTS_AT_ONCE });
    yield Promise.all(
      outputs.slice(from, from + MERGE_INPUTS_AT_ONCE).map(async (ref) => {
        const bytes = small.get(ref.sha256);
        return bytes === undefined ? addressedBody(ref, objects) : { ...ref, bytes };
      }),
    );
  }
}

async function* linesOf(outputs: readonly ObjectRef[], tools: CommandTools, reader: string | null): AsyncGenerator<Uint8Array> {
  const restricted = (body: Body): Body =>
    reader === null || body.get === undefined ? body : { ...body, get: restrictTo(reader, body.get) };
  for await (const bodies of bodiesOf(outputs, tools)) {
    yield new TextEncoder().encode(bodies.map((body) => `${inputLine(restricted(body))}\n`).join(''));
  }
}

/** Devices share a list unless its URLs must be revocable. A list of small outputs contains their bytes, so it needs no copy per device. */
function mergedInputFor(lease: Lease, digest: string, outputs: readonly ObjectRef[], tools: CommandTools): Promise<Input> {
  const reader = tools.isRevocable ? readerOf(lease.device, lease.job) : null;
  const isPerDevice = reader !== null && outputs.some(({ size }) => size > INLINE_LIMIT);
  return tools.mergedInputs(isPerDevice ? `${digest} ${reader}` : digest, () => mergedInput(outputs, tools, reader));
}

/** Signed URLs are reused for this long. They stay valid for days afterwards. */
const SIGN_AGAIN_MS = 3_600_000;
/** The cache is bounded, because the shards that a client appends may name any number of bundles. */
const MAX_CACHE_ENTRIES = 1_024;

/** Returns the recent or pending value of this name, or else makes it. */
export type ExpiringCache<T> = (name: string, make: () => Promise<T>) => Promise<T>;

/**
 * Caches what attempts share and is slow to make, such as the signed URL of the module, which costs more than a shard, and the input list
 * of a merge shard. That list can take longer than a device waits for a command, so without the cache no attempt would ever start.
 */
export function createExpiringCache<T>(now: () => number, keepMs = SIGN_AGAIN_MS, maxEntries = MAX_CACHE_ENTRIES): ExpiringCache<T> {
  const signed = new Map<string, { readonly at: number; readonly made: Promise<T> }>();
  return (name, make) => {
    const known = signed.get(name);
    if (known !== undefined && now() - known.at < keepMs) return known.made;
    const made = make();
    signed.set(name, { at: now(), made });
    evictOldest(signed, maxEntries);
    // A failure must not stay in the cache.
    made.catch(() => signed.delete(name));
    return made;
  };
}

export interface CommandTools {
  readonly objects: Objects;
  /** The grid has pools, so a device may lose the right to use its URLs. */
  readonly isRevocable: boolean;
  /** Objects that many shards use, by digest: the module, bundles and packs. */
  readonly shared: ExpiringCache<Body>;
  readonly addressParts: (bundle: Bundle, device: string) => Promise<Omit<ProcessSpec['bundles'][number], 'readOnly'>>;
  /** By the digest of the listed object. */
  readonly lists: ExpiringCache<ListedObject | null>;
  /** The shard's row, if the job has a table. */
  readonly rowOf: (index: number) => Promise<TableRow | null>;
  readonly terms: () => Promise<DataTerms>;
  /** Only for a job with several environments: the one for this device. */
  readonly environmentFor?: (device: string) => Promise<JobSpec['builtEnvironment']>;
  /** By digest. */
  readonly mergedInputs: ExpiringCache<Input>;
  /** The bytes of the job's small outputs, by digest. */
  readonly smallOutputs: (range: { readonly from: number; readonly to: number }) => Promise<ReadonlyMap<string, Uint8Array>>;
  /** Protects an object from the sweep for as long as an attempt may take. */
  readonly record: (object: ObjectRef) => Promise<void>;
}

/** The disturbances that an attempt keeps running through: those that the job's constraints allow at its start. */
function toleratedDisturbances({ constraints }: JobSpec): Disturbance[] {
  return [...(constraints?.owner === 'any' ? (['owner'] as const) : []), ...(constraints?.power === 'any' ? (['battery'] as const) : [])];
}

/** The standard input of a map shard. An input that goes into the working directory is part of the process spec instead. */
async function mapShardInput(spec: JobSpec, index: number, row: TableRow | null, address: Address, objects: Objects): Promise<Input> {
  const { shards } = spec;
  if (row?.text !== undefined) return { input: [inlineBody(Buffer.from(row.text))] };
  if (spec.stdin !== undefined) return { input: spec.stdin.size === 0 ? [] : [await address(spec.stdin)] };
  if (row !== null && 'table' in shards)
    return { input: shards.table.placeFiles === true ? [] : [(await rowBody(spec, row, address)) ?? []].flat() };
  if ('inputs' in shards && shards.extract === true) return { input: [] };
  return { input: await Promise.all(inputsOf(spec, index, []).map((ref) => addressedBody(ref, objects))) };
}

/** The arguments of a module. The forms of shards that data format 1 has keep their own rule for placeholders. */
function moduleArguments(spec: JobSpec, index: number, row: TableRow | null): string[] {
  const { shards } = spec;
  const hasValues = 'array' in shards || ('table' in shards && (shards.table.columns.length > 0 || shards.table.placeFiles === true));
  return hasValues && spec.run === undefined && !isMergeShard(spec, index)
    ? shardCommandOf(spec, index, row).argv
    : argumentsOf(spec, index);
}

function mergeLaunch(launch: KernelLaunch, settings: KernelSettings = launch): KernelLaunch {
  return { ...settings, ...(launch.languages && { languages: launch.languages }) };
}

/** The command that carries out one lease. `outputs` are those of the map shards, needed for the merge shard only. */
export async function attemptSpecOf(job: JobRow, lease: Lease, outputs: readonly ObjectRef[], tools: CommandTools): Promise<AttemptSpec> {
  const { spec } = job;
  const { index } = lease;
  const policy = policyOf(spec);
  const isMerge = isMergeShard(spec, index);
  const digest = inputDigest(spec, index, outputs);
  const module = moduleOf(spec, index);
  const row = 'table' in spec.shards ? await tools.rowOf(index) : null;
  const address: Address = (object) => tools.shared(object.sha256, () => addressedBody(object, tools.objects));
  const addressBundle = async (bundle: Bundle): Promise<ProcessSpec['bundles'][number]> => ({
    ...(bundle.parts === undefined ? { body: await address(bundle.object) } : await tools.addressParts(bundle, lease.device)),
    readOnly: bundle.readOnly === true,
  });
  const deviceSpec = spec.environmentForms === undefined ? spec : { ...spec, builtEnvironment: await tools.environmentFor?.(lease.device) };
  // A merge shard has no values of its own.
  const template = isMerge ? { ...deviceSpec, shards: { count: index } } : deviceSpec;
  return {
    type: 'run',
    partition: job.partition,
    fence: lease.fence,
    job: job.id,
    shard: index,
    kind: spec.kind,
    module: spec.run === undefined ? await address(module) : module,
    args: moduleArguments(spec, index, row),
    ...(isMerge ? await mergedInputFor(lease, digest, outputs, tools) : await mapShardInput(spec, index, row, address, tools.objects)),
    framed: isMerge,
    inputDigest: digest,
    limits: spec.limits,
    ...(spec.kernel && { kernel: isMerge ? mergeLaunch(spec.kernel, spec.merge?.kernel) : spec.kernel }),
    ...(spec.kind === 'process' && { process: await processSpecOf(template, index, row, { address, addressBundle }, job.tenant) }),
    ...(isWatched(job) && { watch: true }),
    ...(spec.exactCores && { exactCores: true }),
    ...(hasRandomIds(spec) && { randomIds: true }),
    ...(isInteractive(spec) && { leavesAtOnce: true }),
    ...(policy.isAttended && { isAttended: true }),
    ...(policy.servesModel && { servesModel: true }),
    ...(policy.growsMemory && hasAutoMemory(spec) && { growsMemory: true }),
    ...(usesCountedResources(spec) && { confirmsStop: true }),
    terms: await tools.terms(),
    through: toleratedDisturbances(spec),
    about: { name: spec.name, tenant: job.tenant, submittedBy: job.submittedBy, ...reservationOf(spec) },
  };
}

/** Adds the input and the bundles of a shard that a client has appended to the shard's command. */
export async function withAppended(command: AttemptSpec, shard: AppendedShard | undefined, tools: CommandTools): Promise<AttemptSpec> {
  const { process } = command;
  if (shard === undefined || process === undefined) throw new Error(`job ${command.job} has no input for shard ${command.shard}`);
  const { input, bytes, digest } = shard;
  const bundles = shard.bundles.map(async ({ object, readOnly = false }) => {
    return { body: await tools.shared(object.sha256, () => addressedBody(object, tools.objects)), readOnly };
  });
  return {
    ...command,
    process: { ...process, bundles: [...process.bundles, ...(await Promise.all(bundles))] },
    input: input.size === 0 ? [] : [bytes === null ? await addressedBody(input, tools.objects) : { ...input, bytes }],
    inputDigest: digest,
  };
}
