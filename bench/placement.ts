import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { PlacementState } from '#actors/placement/placement.state.ts';
import type { Membership } from '#contract/pools/pool-rules.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import type { Candidate } from '#store/claims.ts';

import { type Benchmark, median, rounded } from './benchmark.ts';
import { simulateFairness } from './placement/placement-fairness.ts';
import { arrivals, fleetOf, jobOf, replay, replayBestFit, type TraceNode, type TraceTask } from './placement/placement-replay.ts';

/** The traces of a production cluster are kept outside the repository. */
const TRACES = path.resolve(import.meta.dirname, '../../shared/traces');
const NODES = 1_213;
const PENDING = 10_000;
const PASSES = 5;
const POOLED = { nodes: 10_000, pools: 100, decisions: 2_000 };

/** Measures placement's time per decision, its GPU allocation compared with best-fit, and its fairness between tenants. */
export const placement: Benchmark = {
  about: 'the time of placement decisions, GPU allocation beside best-fit, and fairness between two tenants with 1000 : 1 demand',
  async run({ quick, note }) {
    const absent: Record<string, string> = {};
    const folder = process.env['CORPGRID_TRACES'] ?? TRACES;
    const trace = await readTrace(folder).catch((error: unknown) => {
      absent['replay of a production trace'] =
        `a generated trace was used instead: ${error instanceof Error ? error.message : String(error)}`;
      return generatedTrace();
    });
    note(`deciding on ${PENDING} pending shards over ${trace.nodes.length} machines`);
    const passes = Array.from({ length: PASSES }, () => decide(trace, PENDING));
    const pending = leastOf(passes);
    note(`deciding over ${POOLED.nodes} machines in ${POOLED.pools} pools`);
    const nodes = Array.from({ length: POOLED.nodes }, (_, n) => trace.nodes[n % trace.nodes.length] ?? []).flat();
    const pooled = leastOf(Array.from({ length: PASSES }, () => decide({ ...trace, nodes }, POOLED.decisions, POOLED.pools)));

    const ratios: number[] = [];
    const ours: number[] = [];
    const best: number[] = [];
    const gpus = trace.nodes.reduce((sum, node) => sum + node.gpus, 0);
    for (let round = 1; round <= (quick ? 1 : 5); round++) {
      const tasks = arrivals(trace.tasks, gpus, seededRandom(round));
      const [a, b] = [replay(trace.nodes, tasks), replayBestFit(trace.nodes, tasks)];
      ours.push((100 * a.gpusAllocated) / gpus);
      best.push((100 * b.gpusAllocated) / gpus);
      ratios.push(a.gpusAllocated / b.gpusAllocated);
      note(`replay ${round}: ours ${a.gpusAllocated.toFixed(1)} GPUs of ${gpus}, best-fit ${b.gpusAllocated.toFixed(1)}`);
    }
    const fairness = simulateFairness({ seconds: 60, random: seededRandom(7) });
    return {
      figures: {
        nodes: trace.nodes.length,
        pendingShards: PENDING,
        decisions: pending.length,
        decisionP50Ms: rounded(percentile(pending, 0.5)),
        decisionP99Ms: rounded(percentile(pending, 0.99)),
        decisionDisturbedP99Ms: rounded(percentile(passes[0] ?? [], 0.99)),
        pooledDecisions: pooled.length,
        pooledDecisionP50Ms: rounded(percentile(pooled, 0.5)),
        pooledDecisionP99Ms: rounded(percentile(pooled, 0.99)),
        replays: ours.length,
        gpusAllocatedPercent: rounded(median(ours)),
        bestFitAllocatedPercent: rounded(median(best)),
        jainShortfall60s: rounded(1 - fairness.jain),
        placedInFairness: fairness.placed,
        priorityInversions: fairness.inversions,
      },
      // Best-fit's allocated GPUs divided by ours, in our worst replay.
      ratios: { 'bestFit/ours': rounded(1 / Math.min(...ratios)) },
      targets: {
        decisionP99Ms: { atMost: 1.3 },
        pooledDecisionP99Ms: { atMost: 1.3 },
        'bestFit/ours': { atMost: 1 },
        jainShortfall60s: { atMost: 0.05 },
        priorityInversions: { atMost: 0 },
      },
      absent,
    };
  },
};

/** Each pass makes the same decisions. Other load only adds time, so the minimum of each decision is its own cost. */
function leastOf(passes: readonly (readonly number[])[]): number[] {
  return (passes[0] ?? []).map((_, n) => Math.min(...passes.map((pass) => pass[n] ?? Number.NaN)));
}

/** Each of the ten tenants is bound to a tenth of the pools. */
function membershipsOf(count: number): Membership[] {
  const names = Array.from({ length: count }, (_, n) => `pool-${n}`);
  const bound = Map.groupBy(names, (_, n) => `tenant-${n % 10}`);
  const rules = { admitted: new Map(names.map((name, n) => [name, [`tenant-${n % 10}`]])), bound };
  return names.map((name) => ({ pools: [name], rules }));
}

/**
 * Times single decisions (draw, place and settle) with all shards pending. The fleet fills up, so later decisions find few machines with
 * capacity.
 */
function decide({ nodes, tasks }: Trace, pending: number, pools = 0): number[] {
  const state = new PlacementState();
  const memberships = membershipsOf(pools);
  for (const [n, node] of fleetOf(nodes).entries()) {
    node.membership = memberships[n % pools] ?? node.membership;
    state.addNode(node);
  }
  const random = seededRandom(3);
  const shards = new Map<string, number[]>();
  let ids = 0;
  for (let n = 0; n < 100; n++) {
    const task = tasks[Math.floor(random() * tasks.length)];
    if (task === undefined) throw new Error('the trace has no tasks');
    const job = jobOf(task, n, { tenant: `tenant-${n % 10}`, priority: n % 3 });
    state.openJob(job);
    shards.set(
      job.job,
      Array.from({ length: pending / 100 }, () => (ids += 1)),
    );
  }
  const times: number[] = [];
  for (let n = 0; n < pending; n++) {
    const started = performance.now();
    const draws = state.draws(1, 0);
    const candidates = candidatesOf(draws, shards);
    const [placed] = state.place(candidates, { at: 0, random, limit: 1 });
    const of = candidates.find((c) => c.shardId === placed?.shardId);
    const leases = placed && of ? [{ ...of, fence: { epoch: 1, seq: n + 1 }, device: placed.device }] : [];
    state.settle(leases, draws, candidates);
    times.push(performance.now() - started);
    if (draws.length === 0) break;
    const list = of && shards.get(of.job);
    if (list && of) list.splice(list.indexOf(of.shardId), 1);
  }
  return times;
}

function candidatesOf(draws: ReturnType<PlacementState['draws']>, shards: ReadonlyMap<string, readonly number[]>): Candidate[] {
  return draws.flatMap(({ jobs, limit }) =>
    jobs
      .flatMap((job) => (shards.get(job) ?? []).slice(0, limit).map((shardId) => ({ job, shardId })))
      .slice(0, limit)
      .map(({ job, shardId }) => ({ shardId, job, partition: 0, index: shardId, wanted: 1, priority: 0, barred: [] })),
  );
}

interface Trace {
  readonly nodes: readonly TraceNode[];
  readonly tasks: readonly TraceTask[];
}

async function readTrace(folder: string): Promise<Trace> {
  const rows = async (name: string): Promise<Record<string, string>[]> => {
    const [head = '', ...lines] = (await readFile(path.join(folder, name), 'utf8')).trim().split('\n');
    const names = head.split(',');
    return lines.map((line) => Object.fromEntries(line.split(',').map((value, i) => [names[i] ?? '', value])));
  };
  const [nodes, tasks] = await Promise.all([rows('gpu-nodes.csv'), rows('gpu-pods.csv')]);
  return {
    nodes: nodes.map((n) => ({ cores: Number(n['cpu_milli']) / 1_000, memoryMiB: Number(n['memory_mib']), gpus: Number(n['gpu']) })),
    tasks: tasks.map((p) => ({
      cores: Number(p['cpu_milli']) / 1_000,
      memoryMiB: Number(p['memory_mib']),
      gpus: Number(p['num_gpu']),
      milli: Number(p['gpu_milli']),
    })),
  };
}

/** Generates a fleet of the trace's size, with similar machines and a similar mix of tasks. */
function generatedTrace(): Trace {
  const random = seededRandom(11);
  const pick = <T>(list: readonly T[]): T => {
    const one = list[Math.floor(random() * list.length)];
    if (one === undefined) throw new Error('cannot choose from an empty list');
    return one;
  };
  const kinds: readonly TraceNode[] = [
    { cores: 96, memoryMiB: 393_216, gpus: 8 },
    { cores: 104, memoryMiB: 524_288, gpus: 2 },
    { cores: 16, memoryMiB: 122_880, gpus: 2 },
  ];
  return {
    nodes: Array.from({ length: NODES }, () => pick(kinds)),
    tasks: Array.from({ length: 8_000 }, () => {
      const gpus = random() < 0.13 ? 0 : random() < 0.02 ? 8 : 1;
      const milli = gpus === 0 ? 0 : gpus > 1 || random() < 0.55 ? 1_000 : pick([110, 230, 320, 470, 650, 810]);
      return { cores: pick([3, 8, 11, 12, 16]) * Math.max(1, gpus), memoryMiB: pick([5_600, 16_384, 30_517, 49_152]), gpus, milli };
    }),
  };
}

function percentile(values: readonly number[], part: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))] ?? Number.NaN;
}
