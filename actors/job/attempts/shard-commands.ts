import { readerOf } from '#actors/services/ownership/reader.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { type DataTerms, DEFAULT_CACHE_SECONDS } from '#contract/agent/erasure-link.ts';
import type { ShardInput } from '#contract/api/shard-reports.ts';
import { type BuiltEnvironment, canMount } from '#contract/environments/built-environment.ts';
import { hasAccess } from '#contract/jobs/job-access.ts';
import { environmentsOf } from '#contract/jobs/job-systems.ts';
import { shardInputOf } from '#contract/jobs/shard-command.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { type PoolRules, scopeOfJob } from '#contract/pools/pool-rules.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { AppendedShard } from '#store/appended-shards.ts';
import type { Lease } from '#store/claims.ts';
import type { JobRow } from '#store/rows.ts';

import { createDeviceAddresser } from './device-objects.ts';
import { withCheckpoint } from './checkpoints.ts';
import { withChunkLists } from './chunk-lists.ts';
import { deleteDamaged } from '../damaged-object.ts';
import { createAccessGranter } from '../grant-access.ts';
import type { JobServices } from '../job.store.ts';
import type { MergeInput } from './merge-input.ts';
import { type CommandTools, isMergeShard, createExpiringCache, attemptSpecOf, withAppended } from './attempt-spec.ts';
import { restrictUrls } from './restrict-urls.ts';
import { smallOutputs } from '../small-outputs.ts';
import { TableRows } from './table-rows.ts';

/** A change of the tenant's cache time reaches the attempts of a running job after this time. */
const TERMS_CACHE_MS = 60_000;
/** Attempts that start within this time share one read of the pools. */
const POOL_RULES_CACHE_MS = 1_000;

export interface ShardCommandsArgs {
  readonly services: JobServices;
  readonly clock: Clock;
  /** The job as it is now: its spec changes once if it works on the outputs of another job. */
  readonly job: () => JobRow;
  readonly mergeInput: MergeInput;
  readonly isTrusted: (device: string) => boolean;
}

/** Makes the commands of one job's attempts, and knows what each of its shards works on. */
export interface ShardCommands {
  /** A shard that a client has appended needs `appended`. @throws GridError OBJECT_MISSING if the shard table is lost; AccessWithdrawn */
  commandOf(lease: Lease, appended?: AppendedShard): Promise<AttemptSpec>;
  /** Never rejects: an input that cannot be read is empty. */
  inputOf(index: number): Promise<ShardInput>;
  /** If an attempt failed on an object that is damaged in the store, deletes that object and returns true. Never rejects. */
  removeDamagedInput(index: number, sha256: string | undefined): Promise<boolean>;
}

export function createShardCommands({ services, clock, job, mergeInput, isTrusted }: ShardCommandsArgs): ShardCommands {
  const { store, objects, log } = services;
  let rows: TableRows | undefined;
  async function rowOf(index: number): Promise<TableRow | null> {
    const { spec } = job();
    if (!('table' in spec.shards) || isMergeShard(spec, index)) return null;
    return (rows ??= new TableRows(objects, spec.shards.table)).row(index);
  }
  const cachedEnvironment = createExpiringCache<BuiltEnvironment>(() => clock.now());
  async function environmentFor(device: string): Promise<BuiltEnvironment> {
    const capabilities = (await services.retrying(() => store.findDevice(device)))?.capabilities;
    const found = capabilities && environmentsOf(job().spec).find((built) => canMount(capabilities, built));
    if (!found) throw new Error(`job ${job().id} has no environment for ${device}`);
    return found;
  }
  const grant = createAccessGranter(services, clock);
  const cachedTerms = createExpiringCache<DataTerms>(() => clock.now(), TERMS_CACHE_MS);
  const toolsWith = (presignGet: Objects['presignGet'], isRevocable: boolean): CommandTools => ({
    objects: { ...objects, presignGet },
    isRevocable,
    rowOf,
    terms: () => cachedTerms('', readTerms),
    environmentFor: (device) => cachedEnvironment(device, () => environmentFor(device)),
    ...createDeviceAddresser({ ...services, objects: { ...objects, presignGet } }, clock, job),
    shared: createExpiringCache(() => clock.now()),
    lists: createExpiringCache(() => clock.now()),
    mergedInputs: createExpiringCache(() => clock.now()),
    smallOutputs: (range) => smallOutputs(store, job(), range),
    record: (object) => store.recordObjects([object], clock.wall()),
  });
  const presignGet: Objects['presignGet'] = (ref, ttlSeconds) => objects.presignGet(ref, ttlSeconds);
  const direct = toolsWith(presignGet, false);
  const revocable = toolsWith(objects.presignRevocable ?? presignGet, true);
  const cachedRules = createExpiringCache<PoolRules>(() => clock.now(), POOL_RULES_CACHE_MS);

  /** Revocable URLs cost a request to the coordinator with S3, and a merge's list for each device. A grid without pools needs neither. */
  async function toolsFor(isMerge: boolean): Promise<CommandTools> {
    if (!isMerge && objects.presignRevocable === undefined) return direct;
    const { admitted, bound } = await cachedRules('', () => services.retrying(() => store.poolRules()));
    return admitted.size + bound.size > 0 ? revocable : direct;
  }

  async function readTerms(): Promise<DataTerms> {
    const scope = scopeOfJob(job());
    const policy = (await services.retrying(() => store.tenantPolicies())).get(scope.tenant);
    return { scope, cacheSeconds: policy?.cacheSeconds ?? DEFAULT_CACHE_SECONDS };
  }

  /**
   * The object is verified first, so a device's report alone deletes nothing. A table's file is part of a pack, which is the stored object.
   */
  async function removeDamaged(index: number, sha256: string): Promise<boolean> {
    const { shards } = job().spec;
    const data = (await rowOf(index))?.data;
    const pack = data?.sha256 === sha256 && 'table' in shards ? shards.table.packs[data.pack] : undefined;
    return deleteDamaged(objects, pack?.sha256 ?? sha256);
  }

  return {
    async commandOf(lease, appended) {
      const isMerge = isMergeShard(job().spec, lease.index);
      const tools = await toolsFor(isMerge);
      const common = await attemptSpecOf(job(), lease, isMerge ? mergeInput.outputs : [], tools);
      const command = job().spec.open === undefined ? common : await withAppended(common, appended, tools);
      if (command.process !== undefined && hasAccess(job().spec)) command.process.access = await grant(job(), lease);
      const source = { store, objects: tools.objects, log, job: job(), trusted: isTrusted, at: clock.wall() };
      const listed = await withChunkLists(services, job(), command, tools);
      return restrictUrls(await withCheckpoint(source, lease, listed), readerOf(lease.device, command.job));
    },
    inputOf: async (index) => shardInputOf(job().spec, index, await rowOf(index).catch(() => null)),
    async removeDamagedInput(index, sha256) {
      if (sha256 === undefined) return false;
      return removeDamaged(index, sha256).catch((error: unknown) => {
        log.warn({ job: job().id, sha256, error }, 'an object that may be damaged could not be checked');
        return false;
      });
    },
  };
}
