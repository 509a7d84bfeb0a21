import { fork, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import type { JobSummary } from '#contract/api/live.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';

import { type Benchmark, type Findings, rounded } from './benchmark.ts';
import { uploadWordCount } from './support/examples.ts';
import type { Fault, LeaseEvent, Order, Report } from './fleet/lease-agents.ts';

const SLOTS = 2;
/** The number of connections that are cut together, and the pause afterwards. */
const WAVE = 5;
const WAVE_MS = 50;
/** A connection that resumes within this time counts as resumed in time. */
const IN_TIME_MS = 200;
/** The maximum rounds over the whole fleet. They stop once the timely resumes reach the number of devices. */
const ROUNDS = 5;
const LIMIT_MS = 60_000;
const POLL_MS = 50;

/**
 * Runs a fleet of lightweight devices over real WebSockets in a separate process. They have spare slots, so lost work can be leased again
 * at once, and a mistaken second lease of running work would show.
 */
export const leases: Benchmark = {
  about: 'the time until the shards of killed, frozen or disconnected devices, or of a killed coordinator, are leased again',
  async run({ quick, note }) {
    const count = quick ? 300 : 1_000;
    const grid = await startGrid();
    let fleet: Fleet | null = null;
    const figures: Record<string, number> = { devices: count, shards: count };
    try {
      note(`starting ${count} devices`);
      const { token } = (await grid.client.post('/api/tokens', { name: 'bench', uses: count })) as { token: string };
      fleet = await Fleet.start(grid, token, count);
      const job = await submit(grid, count);
      const everywhere = fleet;
      await until(() => everywhere.running.size === count, 'every shard runs');

      note(`cutting ${count} connections that reconnect at once`);
      for (let round = 0; round < ROUNDS && fleet.inTime.length < count; round++) {
        await fleet.cut(range(0, count), 'blip');
        await until(() => everywhere.cutNow.size === 0, 'every connection is restored');
        // An attempt that was wrongly considered lost would be leased again within this time.
        await sleep(1_000);
      }
      figures['cutsResumedInTime'] = fleet.inTime.length;
      figures['cutsResumedP99Ms'] = percentile(fleet.resumeTimes, 0.99);
      figures['cutsRunAgain'] = fleet.runAgainInTime();

      const lost = range(0, Math.floor(count / 5));
      note(`cutting ${lost.length} connections permanently`);
      const afterLoss = await fleet.lose(lost, 'lost');
      figures['lostP50Ms'] = percentile(afterLoss, 0.5);
      figures['lostP99Ms'] = percentile(afterLoss, 0.99);
      figures['lostShards'] = afterLoss.length;

      const silent = range(lost.length, lost.length + Math.floor(count / 10));
      note(`dropping all traffic of ${silent.length} connections`);
      const afterSilence = await fleet.lose(silent, 'silent');
      figures['silentP50Ms'] = percentile(afterSilence, 0.5);
      figures['silentP99Ms'] = percentile(afterSilence, 0.99);

      note(`killing the coordinator under ${count} running shards`);
      const alive = count - lost.length - silent.length;
      fleet.opened.clear();
      const runs = fleet.runs;
      await grid.coordinator.kill();
      const started = now();
      await grid.restartCoordinator();
      const ready = now();
      await until(() => everywhere.opened.size === alive, 'every device has reconnected');
      figures['restartSeconds'] = rounded((ready - started) / 1_000);
      figures['recoveredSeconds'] = rounded((Math.max(...fleet.opened.values()) - ready) / 1_000);
      fleet.order({ order: 'finish' });
      await sealed(grid, job);
      figures['finishedSeconds'] = rounded((now() - ready) / 1_000);
      figures['notRunAgainPercent'] = rounded(100 * (1 - (fleet.runs - runs) / count));
      return findingsOf(figures);
    } catch (error) {
      if (!(error instanceof NotInTime)) throw error;
      // The figures that were not reached count as missed.
      return { ...findingsOf(figures), absent: { 'remaining steps': error.message } };
    } finally {
      await fleet?.stop();
      await grid.end();
    }
  },
};

class NotInTime extends Error {}

function findingsOf(figures: Record<string, number>): Findings {
  return {
    figures,
    ratios: {},
    targets: {
      lostP99Ms: { atMost: 320 },
      silentP99Ms: { atMost: 3_500 },
      recoveredSeconds: { atMost: 2 },
      notRunAgainPercent: { atLeast: 99 },
      cutsResumedInTime: { atLeast: figures['devices'] ?? Number.NaN },
      cutsRunAgain: { atMost: 0 },
    },
    absent: {},
  };
}

class Fleet {
  /** The live devices that each shard is leased to, the newest last. */
  readonly running = new Map<number, number[]>();
  /** When each device got its newest session. */
  readonly opened = new Map<number, number>();
  readonly resumeTimes: number[] = [];
  /** The devices whose connection resumed in time, with one entry per cut. */
  readonly inTime: number[] = [];
  /** The devices whose connection is currently cut. On a busy machine some return with a new session. */
  readonly cutNow = new Set<number>();
  runs = 0;
  readonly #child: ChildProcess;
  readonly #cutAt = new Map<number, number>();
  /** The devices that resumed late at least once. Their work may be leased to others. */
  readonly #late = new Set<number>();
  /** The shards that were leased to a device while another was running them. */
  readonly #twice: { shard: number; first: number }[] = [];
  /** The shards that have lost their device, with the time of the loss. */
  readonly #lost = new Map<number, number>();
  /** The time that each lost shard took to be leased again. */
  #again: number[] = [];
  #cuts = 0;

  constructor(child: ChildProcess) {
    this.#child = child;
  }

  static async start(grid: Grid, token: string, count: number): Promise<Fleet> {
    const program = path.join(import.meta.dirname, 'fleet', 'lease-agents.ts');
    const child = fork(program, [grid.url, token, String(count), String(SLOTS)], { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
    const fleet = new Fleet(child);
    const ready = Promise.withResolvers<void>();
    child.once('exit', (code) => ready.reject(new Error(`the devices' process ended with ${code}`)));
    child.on('message', (report: Report) => {
      if (report.report === 'ready') ready.resolve();
      else for (const event of report.events) fleet.#receive(event);
    });
    await ready.promise;
    return fleet;
  }

  #receive(event: LeaseEvent): void {
    switch (event.event) {
      case 'open':
        return this.#open(event.agent, event.at, event.resumed);
      case 'cut':
        this.#cuts += 1;
        this.#cutAt.set(event.agent, event.at);
        this.cutNow.add(event.agent);
        if (event.fault !== 'blip') this.#gone(event.agent, event.at);
        return;
      case 'over':
        return this.#over(event.agent, event.shard);
      case 'run':
        return this.#run(event.agent, event.shard, event.at);
    }
  }

  #open(agent: number, at: number, resumed: boolean): void {
    this.cutNow.delete(agent);
    if (!resumed) {
      this.#late.add(agent);
      return void this.opened.set(agent, at);
    }
    const ms = at - (this.#cutAt.get(agent) ?? 0);
    this.resumeTimes.push(ms);
    if (ms <= IN_TIME_MS) this.inTime.push(agent);
    else this.#late.add(agent);
  }

  #gone(agent: number, at: number): void {
    for (const [shard, devices] of this.running) {
      if (!devices.includes(agent)) continue;
      this.#over(agent, shard);
      if (devices.length === 0) this.#lost.set(shard, at);
    }
  }

  #over(agent: number, shard: number): void {
    const devices = this.running.get(shard);
    if (devices?.includes(agent) === true) devices.splice(devices.indexOf(agent), 1);
  }

  #run(agent: number, shard: number, at: number): void {
    this.runs += 1;
    const devices = this.running.get(shard) ?? [];
    const [first] = devices;
    if (first !== undefined) this.#twice.push({ shard, first });
    devices.push(agent);
    this.running.set(shard, devices);
    const lostAt = this.#lost.get(shard);
    if (lostAt === undefined) return;
    this.#lost.delete(shard);
    this.#again.push(at - lostAt);
  }

  /** The number of attempts that ran again although their device always resumed in time. */
  runAgainInTime(): number {
    return this.#twice.filter(({ first }) => !this.#late.has(first)).length;
  }

  order(order: Order): void {
    this.#child.send(order);
  }

  async cut(agents: readonly number[], fault: Fault): Promise<void> {
    const due = this.#cuts + agents.length;
    for (let n = 0; n < agents.length; n += WAVE) {
      this.order({ order: 'cut', agents: agents.slice(n, n + WAVE), fault });
      await sleep(WAVE_MS);
    }
    await until(() => this.#cuts >= due, 'every connection was cut');
  }

  /** Cuts off these devices, and returns the milliseconds until each of their shards was leased to another. */
  async lose(agents: readonly number[], fault: Fault): Promise<number[]> {
    this.#again = [];
    await this.cut(agents, fault);
    await until(() => this.#lost.size === 0, 'every lost shard is leased again');
    return this.#again;
  }

  async stop(): Promise<void> {
    if (this.#child.exitCode !== null) return;
    const ended = new Promise((resolve) => this.#child.once('exit', resolve));
    this.#child.removeAllListeners('message');
    this.#child.disconnect();
    await ended;
  }
}

async function submit(grid: Grid, count: number): Promise<string> {
  const module = await uploadWordCount(grid.client);
  const id = randomUUID();
  const spec = JobSpec.parse({ version: 1, name: 'leases', kind: 'wasm', module, args: ['{shard}'], shards: { count }, quorum: 1 });
  await grid.client.post('/api/jobs', { id, spec });
  return id;
}

async function sealed(grid: Grid, id: string): Promise<void> {
  const deadline = now() + LIMIT_MS;
  for (;;) {
    const job = (await grid.client.get(`/api/jobs/${id}`)) as JobSummary;
    if (job.state === 'done') return;
    if (job.state !== 'running' && job.state !== 'sealing') throw new Error(`the job is ${job.state}: ${job.reasons[0]?.reason}`);
    if (now() > deadline) throw new Error(`the job was not sealed: ${JSON.stringify(job.counts)}`);
    await sleep(POLL_MS);
  }
}

async function until(isSo: () => boolean, what: string): Promise<void> {
  const deadline = now() + LIMIT_MS;
  while (!isSo()) {
    if (now() > deadline) throw new NotInTime(`timed out after ${LIMIT_MS} ms waiting until ${what}`);
    await sleep(10);
  }
}

function now(): number {
  return performance.timeOrigin + performance.now();
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, n) => from + n);
}

function percentile(values: readonly number[], part: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return rounded(sorted[Math.min(sorted.length - 1, Math.ceil(sorted.length * part) - 1)] ?? Number.NaN);
}
