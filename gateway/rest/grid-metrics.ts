import { ASK } from '#actors/ask-deadlines.ts';
import { currentLevels } from '#actors/services/storage/admit-bytes.ts';
import type { CurrentFigures } from '#contract/api/current-usage.ts';
import { NO_POOL } from '#contract/api/usage-totals.ts';
import { DeviceState, SHARD_STATES } from '#contract/jobs/job-states.ts';
import type { ActorReport } from '#runtime/actor/inspect.ts';
import { PARTITIONS } from '#store/store.ts';
import type { Amounts } from '#store/usage-totals.ts';

import type { GatewayArgs } from '../context.ts';
import type { Metric } from './prometheus-text.ts';
import type { Readiness } from './readiness.ts';

export type MetricsSource = Pick<
  GatewayArgs,
  'actors' | 'currentUsage' | 'demand' | 'pools' | 'deviceService' | 'host' | 'maintenance' | 'models' | 'services' | 'version'
>;

const OPEN_JOB_STATES = ['queued', 'running', 'paused', 'sealing'] as const;
const ALL_PARTITIONS = Array.from({ length: PARTITIONS }, (_, partition) => partition);

const gauge = (name: string, help: string, values: Metric['values'] | number): Metric => ({
  name: `corpgrid_${name}`,
  help,
  type: 'gauge',
  values: typeof values === 'number' ? [{ value: values }] : values,
});

const counter = (name: string, help: string, values: Metric['values'] | number): Metric => ({
  ...gauge(`${name}_total`, help, values),
  type: 'counter',
});

/** One value per kind, including the kinds with a count of 0. */
function countBy<K extends string>(label: string, kinds: readonly K[], countOf: (kind: K) => number): Metric['values'] {
  return kinds.map((kind) => ({ labels: { [label]: kind }, value: countOf(kind) }));
}

/** Totals of the whole grid, which are the same on every coordinator. They name no tenant, job or device. */
async function jobMetrics({ services: { store } }: MetricsSource): Promise<Metric[]> {
  const jobs = await store.unfinishedJobs(ALL_PARTITIONS);
  const tallies = [...(await store.tallyJobs(jobs.map(({ id }) => id))).values()];
  return [
    gauge(
      'jobs',
      'Open jobs of the grid.',
      countBy('state', OPEN_JOB_STATES, (state) => jobs.filter((job) => job.state === state).length),
    ),
    gauge(
      'shards',
      'Shards of open jobs; pending shards are the queue.',
      countBy('state', SHARD_STATES, (state) => tallies.reduce((sum, { counts }) => sum + counts[state], 0)),
    ),
  ];
}

async function deviceMetrics({ services: { store }, deviceService }: MetricsSource): Promise<Metric[]> {
  const [rows, cluster] = await Promise.all([store.listDevices(), deviceService.cluster()]);
  return [
    gauge(
      'devices',
      'Enrolled devices.',
      countBy('state', DeviceState.options, (state) => rows.filter((row) => row.state === state).length),
    ),
    gauge('slots', 'Attempts that the connected devices can run at once.', cluster.slots),
    gauge('leases', 'Attempts that the connected devices hold.', cluster.running),
    gauge('cores', 'Cores of the connected devices.', cluster.cores),
    gauge('cores_claimed', 'Cores reserved for attempts.', cluster.coresClaimed),
    gauge('memory_bytes', 'Memory of the connected devices.', cluster.memoryBytes),
    gauge('memory_claimed_bytes', 'Memory reserved for attempts.', cluster.memoryClaimedBytes),
  ];
}

async function demandMetrics({ pools, demand }: MetricsSource, tenant: string | null): Promise<Metric[]> {
  const list = await demand.annotate(await pools.list(tenant), tenant);
  return [
    gauge(
      'pool_demand',
      'Waiting shards and model requests that another machine in the pool could serve.',
      list.map((one) => ({ labels: { pool: one.name }, value: one.demand ?? 0 })),
    ),
  ];
}

async function modelMetrics({ models }: MetricsSource): Promise<Metric[]> {
  const replicas = (await models.list(undefined, ASK)).flatMap((pool) => pool.replicas);
  const states = ['offered', 'downloading', 'loading', 'ready', 'failed'] as const;
  return [
    gauge(
      'model_replicas',
      'Model replicas on devices.',
      countBy('state', states, (state) => replicas.filter((replica) => replica.state === state).length),
    ),
    gauge(
      'model_slots_busy',
      'Completions running on devices.',
      replicas.reduce((sum, { active }) => sum + active, 0),
    ),
  ];
}

/** The usage of all time, of one tenant or of all. Lost time is a gauge, because it shrinks when an interrupted attempt still returns its result. */
async function usageMetrics({ services: { store } }: MetricsSource, tenant: string | undefined): Promise<Metric[]> {
  await store.sumUsage();
  const always = { tenant, from: 0, to: Date.UTC(10_000, 0) };
  const [tenants, pools] = await Promise.all([
    store.usageTotals({ ...always, dimension: 'key', groupBy: ['tenant'] }),
    store.usageTotals({ ...always, dimension: 'pool', groupBy: ['name'] }),
  ]);
  const byTenant = (amount: keyof Amounts) =>
    tenants.map((row) => ({ labels: { tenant: row.tenant ?? '' }, value: Math.max(0, row[amount]) }));
  const byPool = (amount: keyof Amounts) => pools.map((row) => ({ labels: { pool: row.name || NO_POOL }, value: row[amount] }));
  return [
    counter('usage_shards', 'Results of shards.', byTenant('shards')),
    counter('usage_core_seconds', 'Run time of attempts, times their cores.', byTenant('coreSeconds')),
    counter('usage_gpu_seconds', 'Run time of attempts, times their GPUs.', byTenant('gpuSeconds')),
    gauge('usage_lost_core_seconds', 'Core-seconds lost to interruptions so far.', byTenant('lostCoreSeconds')),
    gauge('usage_lost_gpu_seconds', 'GPU-seconds lost to interruptions so far.', byTenant('lostGpuSeconds')),
    counter('usage_prompt_tokens', 'Prompt tokens of model requests.', byTenant('promptTokens')),
    counter('usage_completion_tokens', 'Completion tokens of model requests.', byTenant('completionTokens')),
    counter('pool_core_seconds', 'Core-seconds delivered by the devices of a pool.', byPool('coreSeconds')),
    counter('pool_gpu_seconds', 'GPU-seconds delivered by the devices of a pool.', byPool('gpuSeconds')),
  ];
}

async function sharingMetrics({ currentUsage }: MetricsSource, scope: string | undefined): Promise<Metric[]> {
  const { tenants } = await currentUsage(scope);
  const byTenant = (figure: keyof CurrentFigures) => tenants.map((row) => ({ labels: { tenant: row.tenant }, value: row[figure] }));
  return [
    gauge('running_cores', 'Cores of the running shards of a tenant.', byTenant('cores')),
    gauge('running_gpus', 'GPUs of the running shards of a tenant.', byTenant('gpus')),
    gauge(
      'longest_wait_seconds',
      'The longest that a job has run nothing, unless behind its owner’s jobs.',
      byTenant('longestWaitSeconds'),
    ),
  ];
}

async function storageMetrics({ services, host }: MetricsSource, only: string | undefined): Promise<Metric[]> {
  const isShown = (tenant: string): boolean => tenant === (only ?? tenant);
  const levels = [...(await currentLevels(services, host.clock.wall(), isShown))].filter(([tenant]) => isShown(tenant));
  const byTenant = (amount: 'storedBytes' | 'quotaBytes') =>
    levels.map(([tenant, level]) => ({ labels: { tenant }, value: level[amount] }));
  return [
    gauge('storage_bytes', 'Stored bytes of a tenant that has a storage quota, without unused uploads.', byTenant('storedBytes')),
    gauge('storage_quota_bytes', 'The storage quota of a tenant.', byTenant('quotaBytes')),
  ];
}

async function deploymentMetrics({ services: { store } }: MetricsSource, scope: string | undefined): Promise<Metric[]> {
  const rows = (await store.listDeployments(scope ?? null)).filter(({ versions }) => versions !== null);
  return [
    gauge(
      'deployment_set_aside_messages',
      'Tells and timers that kept crashing their entities, and wait for an operator.',
      rows.map(({ tenant, name: deployment, setAside }) => ({ labels: { tenant, deployment }, value: setAside })),
    ),
  ];
}

async function maintenanceMetrics({ maintenance }: MetricsSource): Promise<Metric[]> {
  const { at, disk, backup, sweep, certificateEndsAt } = await maintenance();
  const lastAt = backup?.lastAt ?? null;
  const fullAt = { bytes: disk.fullAt ?? Infinity, inodes: disk.inodes?.fullAt ?? Infinity };
  return [
    gauge('disk_free_bytes', 'Free space on the disk of the data folder of this coordinator.', disk.freeBytes),
    gauge('disk_bytes', 'The size of that disk of this coordinator.', disk.totalBytes),
    gauge('disk_free_inodes', 'Free inodes on that disk of this coordinator, if it has a limit.', disk.inodes?.free ?? []),
    gauge('disk_inodes', 'All inodes of that disk of this coordinator, if it has a limit.', disk.inodes?.total ?? []),
    gauge(
      'disk_remaining_seconds',
      'The time until that disk of this coordinator is full, at the rate of the last week; +Inf without growth.',
      countBy('resource', ['bytes', 'inodes'] as const, (resource) => (fullAt[resource] - at) / 1_000),
    ),
    gauge('sweep_failed', '1 if the last sweep failed.', sweep ? Number(sweep.problem !== null) : []),
    gauge('backup_age_seconds', 'The age of the last backup of this coordinator, if any.', lastAt === null ? [] : (at - lastAt) / 1_000),
    gauge(
      'backup_failed',
      '1 if the last backup of this coordinator failed or lacks objects.',
      backup ? Number(backup.problem !== null) : [],
    ),
    gauge(
      'certificate_remaining_seconds',
      'The time until the TLS certificate of this coordinator ends, if it has one.',
      certificateEndsAt === null ? [] : (certificateEndsAt - at) / 1_000,
    ),
  ];
}

function allActors(report: ActorReport): ActorReport[] {
  return [report, ...report.children.flatMap(allActors)];
}

/** Metrics of the coordinator that serves the request. */
function coordinatorMetrics({ actors, version }: MetricsSource): Metric[] {
  const all = allActors(actors.inspect());
  const { handled, queued } = actors.accounting();
  const restarts = new Map<string, number>();
  for (const { protocol, restarts: n } of all) restarts.set(protocol, (restarts.get(protocol) ?? 0) + n);
  return [
    gauge('build_info', 'The version of this coordinator; the value is always 1.', [{ labels: { version }, value: 1 }]),
    gauge('generations', 'Open completions on this coordinator.', all.filter(({ protocol }) => protocol === 'generation').length),
    gauge(
      'actor_restarts',
      'Restarts after a crash, summed over the live actors of this coordinator.',
      Array.from(restarts, ([protocol, value]) => ({ labels: { protocol }, value })),
    ),
    gauge('messages_queued', 'Actor messages queued on this coordinator.', queued),
    counter('messages_handled', 'Actor messages handled on this coordinator.', handled),
    counter(
      'dead_letters',
      'Undeliverable actor messages on this coordinator.',
      Object.entries(actors.deadLetters().counts).map(([reason, value]) => ({ labels: { reason }, value })),
    ),
  ];
}

/** Metrics whose source is unavailable are left out, and `corpgrid_missing` names the source. `tenant` limits the usage and the deployments. */
export async function gridMetrics(source: MetricsSource, { missing }: Readiness, tenant: string | undefined): Promise<Metric[]> {
  const parts = ['database', 'objects', 'cluster', 'presence', 'disk'] as const;
  const read = await Promise.allSettled([
    maintenanceMetrics(source),
    jobMetrics(source),
    deviceMetrics(source),
    modelMetrics(source),
    demandMetrics(source, tenant ?? null),
    usageMetrics(source, tenant),
    sharingMetrics(source, tenant),
    storageMetrics(source, tenant),
    deploymentMetrics(source, tenant),
  ]);
  return [
    gauge(
      'missing',
      '1 for each dependency of this coordinator that /readyz reports as unavailable.',
      countBy('part', parts, (part) => Number(missing.some((one) => one.part === part))),
    ),
    ...coordinatorMetrics(source),
    ...read.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])),
  ];
}
