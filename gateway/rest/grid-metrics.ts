import { DeviceState, SHARD_STATES } from '#contract/jobs/job-states.ts';
import type { ActorReport } from '#runtime/actor/inspect.ts';
import { PARTITIONS } from '#store/store.ts';

import type { GatewayArgs } from '../context.ts';
import type { Metric } from './prometheus-text.ts';
import type { Readiness } from './readiness.ts';

export type MetricsSource = Pick<GatewayArgs, 'actors' | 'deviceService' | 'models' | 'services' | 'version'>;

const ASK = { timeoutMs: 5_000 };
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

/** How many there are of each kind, those that there are none of included. */
function countBy<K extends string>(label: string, kinds: readonly K[], countOf: (kind: K) => number): Metric['values'] {
  return kinds.map((kind) => ({ labels: { [label]: kind }, value: countOf(kind) }));
}

/** Of the whole grid: every coordinator says the same. They are sums, and name no tenant, job or device. */
async function jobMetrics({ services: { store } }: MetricsSource): Promise<Metric[]> {
  const jobs = await store.openJobs(ALL_PARTITIONS);
  const tallies = [...(await store.tallyJobs(jobs.map(({ id }) => id))).values()];
  return [
    gauge(
      'jobs',
      'Open jobs of the grid.',
      countBy('state', OPEN_JOB_STATES, (state) => jobs.filter((job) => job.state === state).length),
    ),
    gauge(
      'shards',
      'Shards of open jobs; those that are pending wait for a machine.',
      countBy('state', SHARD_STATES, (state) => tallies.reduce((sum, { counts }) => sum + counts[state], 0)),
    ),
  ];
}

async function deviceMetrics({ services: { store }, deviceService }: MetricsSource): Promise<Metric[]> {
  const [rows, cluster] = await Promise.all([store.listDevices(), deviceService.cluster()]);
  return [
    gauge(
      'devices',
      'Devices of the grid.',
      countBy('state', DeviceState.options, (state) => rows.filter((row) => row.state === state).length),
    ),
    gauge('slots', 'Attempts that the connected devices can run at once.', cluster.slots),
    gauge('leases', 'Attempts that they hold now.', cluster.running),
    gauge('cores', 'Cores of the connected devices.', cluster.cores),
    gauge('cores_claimed', 'Those that attempts were promised.', cluster.coresClaimed),
    gauge('memory_bytes', 'Memory of the connected devices.', cluster.memoryBytes),
    gauge('memory_claimed_bytes', 'That which attempts were promised.', cluster.memoryClaimedBytes),
  ];
}

async function modelMetrics({ models }: MetricsSource): Promise<Metric[]> {
  const replicas = (await models.list(undefined, ASK)).flatMap((pool) => pool.replicas);
  const states = ['offered', 'downloading', 'loading', 'ready', 'failed'] as const;
  return [
    gauge(
      'model_replicas',
      'Models on devices.',
      countBy('state', states, (state) => replicas.filter((replica) => replica.state === state).length),
    ),
    gauge(
      'model_slots_busy',
      'Generations that run on devices.',
      replicas.reduce((sum, { active }) => sum + active, 0),
    ),
  ];
}

function allActors(report: ActorReport): ActorReport[] {
  return [report, ...report.children.flatMap(allActors)];
}

/** Of the coordinator that answers. */
function coordinatorMetrics({ actors, version }: MetricsSource): Metric[] {
  const all = allActors(actors.inspect());
  const { handled, queued } = actors.accounting();
  const restarts = new Map<string, number>();
  for (const { protocol, restarts: n } of all) restarts.set(protocol, (restarts.get(protocol) ?? 0) + n);
  return [
    gauge('build_info', 'The version that runs.', [{ labels: { version }, value: 1 }]),
    gauge('generations', 'Answers of models that are open here.', all.filter(({ protocol }) => protocol === 'generation').length),
    gauge(
      'actor_restarts',
      'Restarts after a crash, of the actors that live here.',
      Array.from(restarts, ([protocol, value]) => ({ labels: { protocol }, value })),
    ),
    gauge('messages_queued', 'Messages between actors that wait here.', queued),
    counter('messages_handled', 'Messages that actors have handled here.', handled),
    counter(
      'dead_letters',
      'Messages that nobody took here.',
      Object.entries(actors.deadLetters().counts).map(([reason, value]) => ({ labels: { reason }, value })),
    ),
  ];
}

/** What can be read now: figures whose source does not answer are left out, and `corpgrid_missing` says why. */
export async function gridMetrics(source: MetricsSource, { missing }: Readiness): Promise<Metric[]> {
  const parts = ['database', 'objects', 'cluster', 'presence', 'disk'] as const;
  const read = await Promise.allSettled([jobMetrics(source), deviceMetrics(source), modelMetrics(source)]);
  return [
    gauge(
      'missing',
      'Whether a part that the coordinator needs does not answer (1), as /readyz says.',
      countBy('part', parts, (part) => Number(missing.some((one) => one.part === part))),
    ),
    ...coordinatorMetrics(source),
    ...read.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])),
  ];
}
