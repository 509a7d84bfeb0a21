import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { type JobOutline, outlineOf } from '#actors/waits/job-outline.ts';
import { lacksDevice, readWhy, type WhySources } from '#actors/waits/read-why.ts';
import type { ModelsRef, PoolReport } from '#actors/model-pool/model-pool.protocol.ts';
import { type Demand, demandOf } from '#actors/placement/demand.ts';
import { type FleetNode, suitsGpu } from '#actors/placement/fleet-node.ts';
import { eligibilityBlock } from '#actors/placement/hard-filters.ts';
import { shared } from '#actors/quorum/roster.ts';
import { lacksInputs, shardsWithoutInput } from '#contract/api/upload-status.ts';
import { permits } from '#contract/inference/model-settings.ts';
import { deviceMayHave, mayHave, type Membership } from '#contract/pools/pool-rules.ts';
import type { Store } from '#store/store.ts';

/** The shards of a job, or the requests for a model, that wait only for a machine. Calls and entities' turns travel in shards. */
export interface WaitingItem {
  readonly job?: string;
  readonly tenant: string;
  readonly count: number;
  readonly needsTrust: boolean;
  readonly isBuild: boolean;
  mayRunIn(membership: Membership): boolean;
  /** How many of these shards or requests this idle machine would take at once. */
  capacityOf(node: FleetNode): number;
}

export interface WaitingSources extends WhySources {
  readonly models: Pick<ModelsRef, 'list'>;
}

const VALID_MS = 500;
/** Placement checks every device for each kind of job, so more kinds are checked less often. */
const VALID_MS_PER_CHECK = 25;
const MAX_JOBS_LOADED_PER_READING = 500;

export function waitingShards(job: string, demand: Demand, count: number): WaitingItem {
  const { scope, isBuild, cores, memoryMiB, gpus } = demand;
  return {
    job,
    tenant: scope.tenant,
    count,
    needsTrust: scope.needsTrust,
    isBuild,
    mayRunIn: (membership) => mayHave(membership, scope),
    capacityOf(node) {
      if (eligibilityBlock(node, demand, undefined, 0) !== null) return 0;
      const ownCores = Math.min(node.cores, node.ceilings.cores);
      const ownMiB = Math.min(node.memoryMiB, node.ceilings.memoryMiB);
      const suitable = node.gpus.filter((gpu) => suitsGpu(demand, gpu));
      const concurrentShards = Math.min(node.slots, ownCores / cores, ownMiB / memoryMiB, gpus > 0 ? suitable.length / gpus : Infinity);
      return Math.max(1, Math.floor(concurrentShards));
    },
  };
}

/** Requests that were refused lately count too, because their clients will try again, until a replica for them is ready or loading. */
export async function waitingRequests(store: Store, report: PoolReport): Promise<WaitingItem[]> {
  const { unserved, overflow, settings, stored, minBytes, replicas } = report;
  if (stored === null || unserved.length + overflow.length === 0) return [];
  const live = replicas.filter(({ state, reason }) => state !== 'offered' && reason === undefined).map(({ device }) => device);
  const [hosts, rules] = await Promise.all([store.listDevices(live), store.poolRules()]);
  return [...unserved, ...overflow.map((one) => ({ ...one, refused: 0 }))].flatMap(({ scope, waiting, refused }) => {
    const count = waiting + (hosts.some((row) => row.state === 'present' && deviceMayHave(rules, row, scope)) ? 0 : refused);
    const limits = [settings, scope.limits].flatMap((one) => (one ? [one, ...(one.baseLimits ?? [])] : []));
    if (count === 0) return [];
    return {
      tenant: scope.tenant,
      count,
      needsTrust: limits.some(({ trustedOnly }) => trustedOnly),
      isBuild: false,
      mayRunIn: (membership) => mayHave(membership, scope) && limits.every(({ pools }) => permits({ pools }, membership)),
      capacityOf(node) {
        const mib = node.gpus.reduce((sum, { totalMiB }) => sum + totalMiB, node.memoryMiB);
        const isAllowed = mayHave(node.membership, scope) && limits.every((one) => permits(one, { ...node, pools: node.membership.pools }));
        return isAllowed && node.kinds.includes('inference') && mib * 1024 ** 2 >= (minBytes ?? 0) ? count : 0;
      },
    };
  });
}

/** Returns a function that reads the waiting work of the whole grid. Its callers share a reading. */
export function watchWaitingWork(sources: WaitingSources): () => Promise<readonly WaitingItem[]> {
  const { store, placement, models, clock } = sources;
  const jobs = new Map<string, { outline: JobOutline; readonly demand: Demand; readonly kind: string }>();
  let lacksMachine = new Map<string, boolean>();
  let checkedAt = 0;
  let all: readonly WaitingItem[] = [];

  async function load(running: ReadonlyMap<string, number>): Promise<void> {
    for (const id of jobs.keys()) if (!running.has(id)) jobs.delete(id);
    for (const id of [...running.keys()].filter((one) => !jobs.has(one)).slice(0, MAX_JOBS_LOADED_PER_READING)) {
      const row = await store.findJob(id);
      if (row?.state !== 'running') continue;
      const demand = demandOf(row.spec, row.tenant);
      // Jobs are of one kind if their demands are equal apart from the field `work`.
      jobs.set(id, { outline: outlineOf(row), demand, kind: JSON.stringify({ ...demand, work: '' }) });
    }
    const ids = [...jobs].flatMap(([id, { outline }]) => (lacksInputs(outline) ? id : []));
    for (const { id, upload } of ids.length === 0 ? [] : await store.listJobs({ tenant: null, limit: ids.length, ids }, clock.wall())) {
      const job = jobs.get(id);
      if (job && upload) job.outline = { ...job.outline, upload };
    }
  }

  async function readShards(): Promise<WaitingItem[]> {
    const attempts = await placement.attemptCounts(undefined, SLOW_ASK);
    await load(attempts);
    if (jobs.size === 0) return [];
    const [tallies, quotas] = await Promise.all([store.tallyJobs([...jobs.keys()]), store.quotasOf([...jobs.keys()])]);
    if (clock.now() - checkedAt >= lacksMachine.size * VALID_MS_PER_CHECK) {
      lacksMachine = new Map();
      checkedAt = clock.now();
    }
    const found: WaitingItem[] = [];
    for (const [id, { outline, demand, kind }] of jobs) {
      const counts = tallies.get(id)?.counts;
      const attemptCount = attempts.get(id) ?? 0;
      if (counts === undefined) continue;
      const ready = Math.max(0, counts.pending - shardsWithoutInput(outline, outline.mapShards));
      // A shard stays `leased` when it loses its attempt.
      const unassigned = ready + Math.max(0, counts.leased + counts.voting - attemptCount);
      const count = Math.min(unassigned, (outline.maxParallel ?? Infinity) - attemptCount, quotas.allowed(id));
      if (count <= 0) continue;
      const key = ready > 0 && !lacksInputs(outline) ? kind : id;
      if (!lacksMachine.has(key)) {
        const { why } = await readWhy(sources, { job: outline, index: null, counts: { ...counts, leased: 0 }, devices: [] });
        lacksMachine.set(key, lacksDevice(why) && (counts.pending > 0 || why.shard !== null));
      }
      if (lacksMachine.get(key) === false) continue;
      quotas.take(id, count);
      found.push(waitingShards(id, demand, count));
    }
    return found;
  }

  const refresh = shared(clock, VALID_MS, async () => {
    const [shards, reports] = await Promise.all([readShards(), models.list(undefined, SLOW_ASK)]);
    all = [...shards, ...(await Promise.all(reports.map((report) => waitingRequests(store, report)))).flat()];
  });
  return () => refresh().then(() => all);
}
