import type { DeviceRef } from '#actors/device/device.protocol.ts';
import { DeviceProtocol } from '#actors/device/device.protocol.ts';
import { type BytesByPool, type MemoryPool, splitByLayers } from '#actors/device/models/memory-pools.ts';
import { ModelMemory } from '#actors/device/models/model-memory.ts';
import { GenerationProtocol, type GenerationRef } from '#actors/generation/generation.protocol.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import { charge, type FleetNode, refund } from '#actors/placement/fleet-node.ts';
import { roomBlock } from '#actors/placement/hard-filters.ts';
import type { Services } from '#actors/services.ts';
import { MIB } from '#contract/primitives.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { job, node } from '#tests/unit/actors/placement/scene.ts';

import type { Benchmark } from './benchmark.ts';

const GIB = 1024 ** 3;
const MODELS = 8;
/** For each machine, the GiB of each GPU and then of main memory. The largest models are 1.6 times any one GPU of the fourth. */
const MACHINES = [[8], [12], [16, 4], [6, 6, 4], [8, 4, 4, 2]];
const STAMPEDE = 200;
const SEQUENCES = 4;
/** As in real agents: the heartbeat interval without attempts (with attempts it is one second), and the GPU polling interval. */
const IDLE_HEARTBEAT_SECONDS = 15;
const DRIVER_SECONDS = 5;

/** A device: the grid's accounting of it, and its actual memory use. */
interface Machine {
  readonly name: string;
  readonly pools: readonly MemoryPool[];
  ref: DeviceRef;
  memory: ModelMemory;
  /** The memory that other programs use in each pool. */
  foreignBytes: number[];
  /** Other programs change their memory use before the next heartbeat. */
  foreignMoves: boolean;
  /** The free bytes of each pool when the GPU driver was last polled. */
  sampled: number[];
  /** As placement sees it. */
  readonly node: FleetNode;
  readonly jobs: Set<BytesByPool>;
  /** The bytes that each model holds in each pool, from the start of its load to the end of its unload. */
  readonly resident: Map<string, BytesByPool>;
  /** The models that have not filled their memory yet. */
  readonly loading: Set<string>;
  readonly running: Map<GenerationRef, string>;
}

/**
 * Runs the real model pools and device ledgers in virtual time, under random requests, loads, unloads, jobs, lost devices and other
 * programs' memory use. The simulated agents load slowly, and their actual memory is counted independently of the ledger.
 */
export const memoryLedger: Benchmark = {
  about: 'the memory ledger under random loads, unloads and use by other programs: no overcommitment, no eviction of a busy model',
  async run({ quick, note }) {
    const world = new World(quick ? 5 : 1);
    const steps = 10_000;
    for (let step = 1; step <= steps; step++) {
      await world.step();
      if (step % 2_500 === 0) note(`${step} steps: ${JSON.stringify(world.counts)}`);
    }
    await world.end();
    const { oversold, busyEvicted, maxLoadsInStampede, ...others } = world.counts;
    return {
      figures: { steps, oversold, busyEvicted, maxLoadsInStampede, ...others },
      ratios: {},
      targets: {
        oversold: { atMost: 0 },
        busyEvicted: { atMost: 0 },
        maxLoadsInStampede: { atMost: 1 },
        // Minimum counts, because a run in which nothing happens proves nothing.
        loads: { atLeast: 300 },
        evictions: { atLeast: 100 },
        split: { atLeast: 50 },
        stampedes: { atLeast: 50 },
        jobs: { atLeast: 100 },
        gpuJobs: { atLeast: 50 },
      },
      absent: {},
    };
  },
};

function handlersOf<P extends Protocol>(protocol: P, some: Partial<Handlers<P>>): Handlers<P> {
  const all = Object.fromEntries(protocol.kinds.map((kind) => [kind, () => {}]));
  return { ...all, ...some } as Handlers<P>;
}

class World {
  readonly counts = {
    oversold: 0,
    busyEvicted: 0,
    maxLoadsInStampede: 0,
    loads: 0,
    evictions: 0,
    /** Loads over several GPUs. */
    split: 0,
    refused: 0,
    /** The stampedes in which all requests waited until the model was ready. */
    stampedes: 0,
    jobs: 0,
    gpuJobs: 0,
    leaves: 0,
    served: 0,
  };
  readonly #host = virtualHost(1);
  readonly #system = createSystem({ name: 'bench', host: this.#host, onCrash: ({ error }) => this.#crashed(error) });
  readonly #random: () => number;
  readonly #pools: { readonly name: string; readonly size: number; readonly ref: ModelPoolRef }[];
  readonly #machines: Machine[];
  readonly #waiting = new Set<GenerationRef>();
  /** The loads since the last stampede began, except failed ones, which must be followed by another. */
  readonly #loadsOf = new Map<string, number>();
  /** The model that a burst of simultaneous requests waits for. */
  #stormed: string | null = null;
  #ids = 0;
  #crash: unknown;

  constructor(seed: number) {
    this.#random = randomFrom(seed);
    // A pool of offered models needs no other services. No device is in quarantine.
    const services = { log: logRecord(), store: { reputations: () => Promise.resolve([]) } } as unknown as Services;
    this.#pools = Array.from({ length: MODELS }, (_, n) => {
      const model = {
        name: `model-${n}`,
        sha256: String(n).repeat(64),
        size: Math.round((1 + this.#random() * 9) * GIB),
        contextSize: 512,
      };
      const args = { services, model, known: () => ({ stored: null, offers: [] }), serving: new Map(), allModels: noSplits };
      return {
        name: model.name,
        size: model.size,
        ref: this.#system.spawn({ id: model.name, actor: modelPoolActor, restart: 'permanent', args }),
      };
    });
    this.#machines = MACHINES.map((gib, n) => {
      const pools = gib.map((size, at): MemoryPool => {
        const isGpu = at < gib.length - 1;
        return { totalBytes: size * GIB, gpu: isGpu ? at : null, engine: isGpu ? 'cuda' : 'processor', overheadBytes: 0 };
      });
      return this.#join(`device-${n}`, pools);
    });
  }

  /** Performs one random action, lets it take effect, and checks the invariants. */
  async step(): Promise<void> {
    const dice = this.#random();
    if (dice < 0.25) this.#ask(this.#any(this.#pools));
    else if (dice < 0.56) this.#finishOne();
    else if (dice < 0.66) this.#any(this.#machines).foreignMoves = true;
    else if (dice < 0.67) this.#leave();
    else if (dice < 0.69) await this.#stampede();
    else if (dice < 0.72) this.#unloadIdle();
    else if (dice < 0.77) this.#job(this.#any(this.#machines));
    else await this.#host.advance(Math.round(this.#random() * 8_000));
    await this.#host.settle();
    if (this.#crash !== undefined) throw this.#crash;
    for (const machine of this.#machines) this.#check(machine);
  }

  #check(machine: Machine): void {
    for (const [at, { totalBytes }] of machine.pools.entries()) if (bytesIn(machine, at) > totalBytes) this.counts.oversold += 1;
  }

  /** Schedules an event, which is dropped if the machine has left by then. */
  #after(machine: Machine, ms: number, run: () => void): void {
    this.#host.scheduler.after(Math.round(ms), () => {
      if (this.#machines.includes(machine)) run();
    });
  }

  async end(): Promise<void> {
    const shutdown = this.#system.shutdown();
    for (let i = 0; i < 20; i++) await this.#host.advance(1_000);
    await shutdown;
  }

  #crashed(error: unknown): void {
    this.#crash ??= error;
  }

  #any<T>(list: readonly T[]): T {
    const one = list[Math.floor(this.#random() * list.length)];
    if (one === undefined) throw new Error('there is nothing to choose from');
    return one;
  }

  #join(name: string, pools: readonly MemoryPool[]): Machine {
    const gpus = pools.slice(0, -1).map(({ totalBytes }) => ({ name, backend: 'cuda', memoryBytes: totalBytes }) as const);
    const seen = { ...node(name, { gpus, memoryBytes: pools.at(-1)?.totalBytes ?? 0 }), freeSlots: 1 };
    const own = { node: seen, jobs: new Set(), foreignMoves: false, resident: new Map(), loading: new Set(), running: new Map() };
    const machine = { name, pools, foreignBytes: pools.map(() => 0), ...own } as unknown as Machine;
    const poolOf = (model: string): ModelPoolRef | undefined => this.#pools.find((p) => p.name === model)?.ref;
    const tell = (model: string, state: 'ready' | 'unloaded' | 'failed', memoryBytes: number): void => {
      machine.loading.delete(model);
      if (machine.memory.state(model, state, memoryBytes)) poolOf(model)?.state({ device: name, state, memoryBytes });
    };
    machine.memory = new ModelMemory(
      seen.ledger,
      pools,
      {
        load: (model, gpus) => this.#load(machine, model, gpus, tell),
        requestEviction: (model) => {
          this.counts.evictions += 1;
          poolOf(model)?.makeRoom({ device: name });
        },
        refuse: (model, reason) => {
          this.counts.refused += 1;
          poolOf(model)?.state({ device: name, state: 'failed', memoryBytes: 0, reason });
        },
      },
      () => this.#host.clock.now(),
    );
    const { memory } = machine;
    const definition = defineActor({
      protocol: DeviceProtocol,
      start: () =>
        handlersOf(DeviceProtocol, {
          loadModel: ({ model, needsBytes }) => memory.want(model, { bytes: needsBytes }),
          keepModel: (model) => memory.evictionRefused(model),
          unloadModel: ({ model }) => {
            memory.markUnloading(model);
            if ([...machine.running.values()].includes(model)) this.counts.busyEvicted += 1;
            this.#after(machine, this.#random() * 1_000, () => {
              if (machine.resident.delete(model)) tell(model, 'unloaded', 0);
            });
          },
        }),
    });
    machine.ref = this.#system.spawn({ id: `${name}.${++this.#ids}`, actor: definition, restart: 'temporary', args: undefined });
    for (const { ref } of this.#pools) ref.offered({ device: name, ref: machine.ref, capacity: SEQUENCES });
    this.#tick(machine, 0);
    return machine;
  }

  /** Simulates a load, which uses up to 20% less memory than estimated. One in ten fails, and some outlast the autoscaler's timeout. */
  #load(
    machine: Machine,
    model: string,
    gpus: readonly number[],
    tell: (model: string, state: 'ready' | 'failed', bytes: number) => void,
  ): void {
    const size = this.#pools.find((p) => p.name === model)?.size ?? 0;
    this.counts.loads += 1;
    if (gpus.length > 1) this.counts.split += 1;
    this.#loadsOf.set(model, (this.#loadsOf.get(model) ?? 0) + 1);
    if (model === this.#stormed) this.counts.maxLoadsInStampede = Math.max(this.counts.maxLoadsInStampede, this.#loadsOf.get(model) ?? 0);
    const on = machine.pools.flatMap(({ gpu }, at) => ((gpu === null ? gpus.length === 0 : gpus.includes(gpu)) ? [at] : []));
    const free = freeIn(machine);
    const parts = splitByLayers(
      { bytes: size },
      on.map((at) => free[at] ?? 0),
    );
    machine.resident.set(
      model,
      machine.pools.map((_, at) => parts[on.indexOf(at)] ?? 0),
    );
    machine.loading.add(model);
    this.#check(machine);
    const fails = this.#random() < 0.1;
    const share = 0.8 + 0.2 * this.#random();
    this.#after(machine, this.#random() * (this.#random() < 0.2 ? 12_000 : 3_000), () => {
      if (!machine.resident.has(model)) return;
      const held = (machine.resident.get(model) ?? []).map((bytes) => Math.floor(bytes * share));
      if (fails) machine.resident.delete(model);
      else machine.resident.set(model, held);
      if (fails) this.#loadsOf.set(model, (this.#loadsOf.get(model) ?? 0) - 1);
      else if (model === this.#stormed) this.#stormed = null;
      tell(model, fails ? 'failed' : 'ready', fails ? 0 : held.reduce((sum, bytes) => sum + bytes, 0));
    });
  }

  /** One second of an agent. Loads and unloads trigger no heartbeat, and its GPU readings may be seconds old. */
  #tick(machine: Machine, second: number): void {
    if (second % DRIVER_SECONDS === 1 || second === 0) machine.sampled = freeIn(machine);
    if (machine.jobs.size > 0 || second % IDLE_HEARTBEAT_SECONDS === 0) this.#heartbeat(machine);
    this.#after(machine, 1_000, () => this.#tick(machine, second + 1));
  }

  #heartbeat(machine: Machine): void {
    if (machine.foreignMoves) this.#foreign(machine);
    const used = machine.pools.map(({ gpu, totalBytes }, at) => totalBytes - ((gpu === null ? freeIn(machine) : machine.sampled)[at] ?? 0));
    machine.memory.recordMeasuredUse(used.at(-1) ?? null, used.slice(0, -1));
  }

  /** Starts an attempt if placement finds capacity. It uses all of its reserved memory, for up to 30 s. */
  #job(machine: Machine): void {
    const mib = Math.ceil((0.5 + this.#random() * 4) * 1024);
    const { node: seen } = machine;
    const { demand } = job('job', { resources: seen.gpus.length > 0 ? { gpu: { vramMiB: mib } } : { memoryMiB: mib } });
    if (roomBlock(seen, demand) !== null) return;
    const claim = charge(seen, demand);
    const takes = machine.pools.map(
      ({ gpu }) => ((gpu === null ? claim : claim.gpus.find(({ index }) => index === gpu))?.memoryMiB ?? 0) * MIB,
    );
    this.counts.jobs += 1;
    this.counts.gpuJobs += demand.gpus;
    machine.jobs.add(takes);
    machine.memory.shardsChanged();
    // Request a model before any heartbeat shows the attempt.
    this.#ask(this.#any(this.#pools));
    this.#after(machine, this.#random() * 30_000, () => {
      machine.jobs.delete(takes);
      refund(seen, claim);
      machine.memory.shardsChanged();
    });
  }

  /** Starts a generation that holds its replica until it is told to end. */
  #ask({ name: model, ref: pool }: { readonly name: string; readonly ref: ModelPoolRef }): GenerationRef {
    const id = `generation-${++this.#ids}`;
    const counts = this.counts;
    const machines = this.#machines;
    const waiting = this.#waiting;
    const definition = defineActor({
      protocol: GenerationProtocol,
      start(context) {
        let at: Machine | undefined;
        const end = (): void => {
          if (at !== undefined) {
            if (at.running.delete(context.self)) at.memory.use(model, -1);
            pool.release({ device: at.name, owner: context.self, tokens: 1 });
          } else pool.abandon(context.self);
          waiting.delete(context.self);
          context.stop();
        };
        waiting.add(context.self);
        context.onStop(() => void waiting.delete(context.self));
        pool.acquire({ owner: context.self, key: id, scope: { tenant: 'bench' }, exclude: [] });
        return handlersOf(GenerationProtocol, {
          replica({ device }) {
            at = machines.find((m) => m.name === device);
            at?.running.set(context.self, model);
            at?.memory.use(model, 1);
            counts.served += 1;
          },
          noReplica: end,
          preempt: end,
          cancel: end,
        });
      },
    });
    return this.#system.spawn({ id, actor: definition, restart: 'temporary', args: undefined });
  }

  #finishOne(): void {
    const all = [...this.#machines.flatMap(({ running }) => [...running.keys()]), ...this.#waiting];
    if (all.length > 0) this.#any(all).cancel();
  }

  /**
   * Other programs change their use of the free memory. This happens just before a reading, because the ledger can know only what was
   * reported.
   */
  #foreign(machine: Machine): void {
    machine.foreignBytes = machine.pools.map(({ totalBytes }, at) => {
      const max = totalBytes - bytesIn(machine, at) + (machine.foreignBytes[at] ?? 0);
      return Math.round(Math.max(0, max) * this.#random() * 0.5);
    });
    machine.foreignMoves = false;
    machine.sampled = freeIn(machine);
  }

  /** A device is lost with its models and jobs, and rejoins empty. */
  #leave(): void {
    const index = Math.floor(this.#random() * this.#machines.length);
    const machine = this.#machines[index];
    if (machine === undefined) return;
    this.counts.leaves += 1;
    for (const generation of machine.running.keys()) generation.cancel();
    machine.running.clear();
    void this.#system.stop(machine.ref);
    this.#machines[index] = this.#join(machine.name, machine.pools);
  }

  /**
   * Sends many requests at once for a model that is not loaded, and waits until it is ready or they are refused. That must cause one load.
   */
  async #stampede(): Promise<void> {
    const cold = this.#pools.filter(({ name }) => !this.#machines.some(({ resident }) => resident.has(name)));
    if (cold.length === 0) return;
    const pool = this.#any(cold);
    this.#loadsOf.clear();
    this.#stormed = pool.name;
    const crowd = Array.from({ length: STAMPEDE }, () => this.#ask(pool));
    const waits = (generation: GenerationRef): boolean => this.#waiting.has(generation);
    await this.#host.settle();
    const deadline = this.#host.clock.now() + 600_000;
    while (this.#stormed !== null && crowd.some(waits)) {
      if (this.#host.clock.now() > deadline) throw new Error(`a burst of requests for ${pool.name} is neither served nor refused`);
      await this.#host.advance(250);
    }
    if (crowd.every(waits)) this.counts.stampedes += 1;
    this.#stormed = null;
    for (const generation of crowd.slice(SEQUENCES)) generation.cancel();
  }

  #unloadIdle(): void {
    const machine = this.#any(this.#machines);
    const model = [...machine.resident.keys()].find((one) => ![...machine.running.values()].includes(one));
    this.#pools.find((p) => p.name === model)?.ref.makeRoom({ device: machine.name });
  }
}

function bytesIn({ resident, jobs, foreignBytes }: Machine, at: number): number {
  let sum = foreignBytes[at] ?? 0;
  for (const debit of [...resident.values(), ...jobs]) sum += debit[at] ?? 0;
  return sum;
}

/** The free memory that the machine would report. A model that is still loading has not filled its memory. */
function freeIn(machine: Machine): number[] {
  return machine.pools.map(({ totalBytes }, at) => {
    let free = totalBytes - bytesIn(machine, at);
    for (const model of machine.loading) free += machine.resident.get(model)?.[at] ?? 0;
    return Math.max(0, free);
  });
}

function noSplits(): never {
  throw new Error('models that agents offer are never split');
}
