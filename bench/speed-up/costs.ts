import { startGarage } from '#tests/support/garage-server.ts';
import type { Grid, GridOptions } from '#tests/support/grid.ts';

import { merged, type Part } from '../benchmark.ts';
import { peakMiB } from '../commands/measure.ts';
import { cpuMsOf, treeCpuMs } from '../support/process-usage.ts';
import { absentTools } from '../support/tools.ts';
import { type Inputs, openGrid, runFileJob, warmUp, type Workload, writeInputs } from './file-job.ts';
import { bareCosts, parallelSecondsPerFile, PEER_SLOTS, rsyncSeconds } from './peers.ts';

const MANY_SLOTS = 64;
const MAX_PARALLEL_FILES = 30;
/** For files of a megabyte or more. */
export const NEAR_BARE = { clientToBare: { atMost: 1.5 }, coordinatorToBare: { atMost: 1.5 }, agentToBare: { atMost: 1.75 } };

function cpuOf({ coordinator, agents }: Grid) {
  const { mainThread, threads } = cpuMsOf(coordinator.pid);
  const whole = treeCpuMs(coordinator.pid);
  const agent = agents.reduce((sum, { pid }) => sum + cpuMsOf(pid).threads, 0);
  return { client: cpuMsOf(process.pid).endedChildren, mainThread, whole, postgres: whole - threads, agent };
}

/** A job's time, each process's CPU time for one shard, and its peak memory so far. */
export async function measureJob(grid: Grid, inputs: Inputs, sleepSeconds = 0) {
  const before = cpuOf(grid);
  const job = await runFileJob(grid, inputs, sleepSeconds);
  const after = cpuOf(grid);
  const perShard = (name: keyof typeof before): number => (after[name] - before[name]) / inputs.stems.length;
  return {
    figures: {
      seconds: job.seconds,
      firstShardSeconds: job.firstShardSeconds,
      clientMs: perShard('client'),
      mainThreadMs: perShard('mainThread'),
      coordinatorMs: perShard('whole'),
      postgresMs: perShard('postgres'),
      agentMs: perShard('agent'),
      machineMs: job.cpuMs / inputs.stems.length,
    },
    peaks: {
      client: job.peakMiB,
      coordinator: peakMiB(grid.coordinator.pid),
      agent: Math.max(...grid.agents.map(({ pid }) => peakMiB(pid))),
    },
  };
}

/** Runs a tenth of the workload, all of it, and then rsync and the bare programs. */
async function compare(grid: Grid, workload: Workload, slots: number) {
  await grid.startAgent('bench', { slots });
  await warmUp(grid);
  const tenth = await measureJob(grid, writeInputs(grid.folder, { ...workload, count: Math.ceil(workload.count / 10) }));
  const inputs = writeInputs(grid.folder, workload);
  const whole = await measureJob(grid, inputs);
  const { figures } = whole;
  const bare = await bareCosts(inputs, grid.pin !== undefined);
  const costs = {
    figures: {
      ...figures,
      bareMainThreadMs: bare.mainThread,
      bareServerMs: bare.server,
      bareClientMs: bare.client,
      bareAgentMs: bare.agent,
    },
    ratios: {
      mainThreadToBare: figures.mainThreadMs / bare.mainThread,
      coordinatorToBare: figures.coordinatorMs / bare.server,
      clientToBare: figures.clientMs / bare.client,
      agentToBare: figures.agentMs / bare.agent,
    },
  };
  return { inputs, tenth, whole, findings: merged([costs, await besideRsync(inputs, figures.seconds)]) };
}

async function besideRsync(inputs: Inputs, seconds: number): Promise<Part> {
  const absent = absentTools('rsync');
  if (absent !== undefined) return { absent };
  const peer = await rsyncSeconds(inputs);
  return { figures: { rsyncSeconds: peer }, ratios: { toRsync: seconds / peer } };
}

async function besideParallel(inputs: Inputs, seconds: number): Promise<Part> {
  const absent = absentTools('parallel', 'rsync', 'sshd');
  if (absent !== undefined) return { absent };
  const count = inputs.stems.length;
  const peer = count * (await parallelSecondsPerFile(inputs, Math.min(MAX_PARALLEL_FILES, count / 5)));
  return { figures: { parallelSeconds: peer }, ratios: { toParallel: seconds / peer }, targets: { toParallel: { atMost: 0.5 } } };
}

/** On as many slots as the peers have. */
export async function onTwoSlots(workload: Workload, maxToRsync: number): Promise<Part> {
  await using grid = await openGrid();
  const { inputs, tenth, whole, findings } = await compare(grid, workload, PEER_SLOTS);
  const memory = (['client', 'coordinator', 'agent'] as const).map((name) => ({
    ratios: { [`tenTimes.${name}Memory`]: whole.peaks[name] / tenth.peaks[name] },
    targets: { [`tenTimes.${name}Memory`]: { atMost: 1.5 } },
  }));
  const ratios = { 'tenTimes.time': whole.figures.seconds / tenth.figures.seconds };
  const targets = { coordinatorToBare: { atMost: 2 }, toRsync: { atMost: maxToRsync }, 'tenTimes.time': { atMost: 12 } };
  return merged([findings, await besideParallel(inputs, whole.figures.seconds), { ratios, targets }, ...memory]);
}

export async function compareCosts(workload: Workload, slots: number, options?: GridOptions): Promise<Part> {
  await using grid = await openGrid(options);
  return (await compare(grid, workload, slots)).findings;
}

export async function onManySlots(workload: Workload): Promise<Part> {
  return {
    ...(await compareCosts(workload, MANY_SLOTS)),
    targets: { mainThreadToBare: { atMost: 1.5 }, coordinatorToBare: { atMost: 2 } },
  };
}

export function withTls(workload: Workload): Promise<Part> {
  return compareCosts(workload, MANY_SLOTS, { more: ['--tls', 'auto'] });
}

export async function withGarage(workload: Workload): Promise<Part> {
  const absent = absentTools('garage');
  if (absent !== undefined) return { absent };
  const garage = await startGarage();
  const { endpoint, bucket, region, accessKeyId, secretAccessKey } = garage.settings;
  const keys = { S3_ACCESS_KEY_ID: accessKeyId, S3_SECRET_ACCESS_KEY: secretAccessKey };
  const environment = { S3_ENDPOINT: endpoint, S3_BUCKET: bucket, S3_REGION: region, ...keys };
  try {
    return await compareCosts(workload, MANY_SLOTS, { environment });
  } finally {
    await garage.end();
  }
}
