import { randomUUID } from 'node:crypto';

import { expect } from 'vitest';

import { answersActor } from '#actors/audit/answers.actor.ts';
import type { AnswersRef } from '#actors/audit/answers.protocol.ts';
import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import { generationActor } from '#actors/generation/generation.actor.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { configureModel } from '#actors/model-pool/configure-model.ts';
import type { FoundModel, ReplicaReport, StageHost } from '#actors/model-pool/model-pool.protocol.ts';
import { PoolService } from '#actors/services/pools/pool-service.ts';
import { auditCoin } from '#actors/quorum/audit-coin.ts';
import type { Services } from '#actors/services.ts';
import { PROCESSOR } from '#agent/inference/compute-device.ts';
import type { ModelFiles } from '#agent/models/model-files.ts';
import { modelsActor } from '#agent/models/models.actor.ts';
import { StageStore } from '#agent/models/stage-store.ts';
import type { LinkArgs } from '#agent/link/link-args.ts';
import { linkActor } from '#agent/link/link.actor.ts';
import type { LinkRef } from '#agent/link/link.protocol.ts';
import { laneOfReport } from '#contract/agent/agent-lanes.ts';
import { AGENT_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { readToAgent } from '#contract/agent/agent-link-readers.ts';
import type { Capabilities, FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import { LEVEL } from '#contract/level.ts';
import { type CachedSlice, STAGES } from '#contract/agent/stage-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { pause } from '#runtime/actor/pause.ts';
import { createSystem } from '#runtime/actor/system.ts';
import type { GridError } from '#runtime/errors.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import type { Log } from '#runtime/observe/log.ts';
import { type VirtualHost, virtualHost } from '#runtime/simulation/virtual-host.ts';
import { ledgerViolations } from '#tests/simulation/worlds/ledger-invariant.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';

import { inventHeader } from './gguf/invented-header.ts';
import { memoryObjects } from './memory-objects.ts';
import { SimulatedAgent } from './simulated-agent.ts';
import type { SimulatedProgram } from './simulated-attempt.ts';
import { SimulatedCoordinator } from './simulated-coordinator.ts';
import { simulatedEngine } from './simulated-engine.ts';
import { SimulatedNetwork } from './simulated-network.ts';
import { SimulatedStage, type StageFaults } from './simulated-stage.ts';
import { virtualProcess, type VirtualProcess } from './virtual-process.ts';

/** Real coordinators, links and agent actors in virtual time, with a stored model of 32 layers and 4.5 GiB whose stages are simulated. */

const MODEL = 'large';
/** A second model, which machines can offer whole. */
export const WHOLE_MODEL = 'small';
const LAYERS = 32;
const DOWNLOAD_MS = 1_000;
const ASK = { timeoutMs: 20_000 };
const silent: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => silent };

export interface MachineOptions {
  /** Default: 2.2, of which the model needs three. */
  readonly gib?: number;
  readonly site?: string;
  readonly trusted?: boolean;
  /** The address of its coordinator. Default: `one`. */
  readonly at?: string;
  /** Its agent knows nothing of stages. */
  readonly lacksStages?: boolean;
  /** For commands, each of which takes ten minutes. Default: 0. */
  readonly slots?: number;
  readonly offersWhole?: boolean;
  /** Further whole models, which take 1.5 GiB each. */
  readonly offers?: readonly string[];
}

/** Sees every command that reaches a machine, and the sampling seed of each row that its stage computes. */
export interface Watcher {
  received(machine: Machine, message: ToAgent): void;
  computed(machine: Machine, seed: number): void;
}

interface StreamOptions extends Partial<
  Pick<GenerationArgs, 'quorum' | 'notOn' | 'tenant' | 'model' | 'pools' | 'priority' | 'isProbe' | 'deviceLimits' | 'modelScopes'>
> {
  readonly at?: string;
  readonly seed?: number;
}

export interface Stream {
  readonly id: string;
  text: string;
  device?: string;
  /** Undefined while it runs. */
  end?: 'length' | GridError;
}

/** The text of a correct completion. */
function textOf(tokens: number): string {
  return Array.from({ length: tokens }, (_, position) => `${position} `).join('');
}

export class Machine {
  readonly name: string;
  readonly id: string;
  readonly faults: StageFaults = {};
  /** Every stage that it has started, and the slices and whole files that it has downloaded. */
  readonly stages: SimulatedStage[] = [];
  readonly downloads: (CachedSlice | 'whole')[] = [];
  /** The types of all commands that it has received, and the number of frames among them. */
  readonly commands = new Set<string>();
  frames = 0;
  /** The factor by which its whole models are slowed. */
  slowdown = 1;
  at: string;
  programs: readonly SimulatedProgram[] = [];
  readonly #world: SplitWorld;
  readonly #key: KeyPair;
  readonly #options: MachineOptions;
  #running: { readonly process: VirtualProcess; readonly session: LinkRef } | undefined;

  constructor(world: SplitWorld, name: string, key: KeyPair, options: MachineOptions) {
    this.name = name;
    this.id = `dev-${name.padEnd(10, '0')}`;
    this.at = options.at ?? 'one';
    this.#world = world;
    this.#key = key;
    this.#options = options;
  }

  get stage(): SimulatedStage | undefined {
    return this.#running && this.stages.findLast(({ model }) => model.ready);
  }

  start(): void {
    const { network, key: gridKey, random, crashes } = this.#world;
    const { gib = 2.2, site, lacksStages = false, offersWhole = false, offers = [], slots = 0 } = this.#options;
    const process = virtualProcess(this.#world.host, this.name);
    const { host } = process;
    const file = { sha256: 'c'.repeat(64), size: 1 };
    const whole = [
      ...(offersWhole ? [{ name: WHOLE_MODEL, contextSize: 512, file }] : []),
      ...offers.map((name, n) => ({ name, contextSize: 512, sequences: 4, file: { sha256: String(n).repeat(64), size: 1.5 * 1024 ** 3 } })),
    ];
    const capabilities: Capabilities = {
      agentVersion: 'simulated', level: LEVEL, hostname: this.name, os: 'linux', arch: 'x64', cores: 2, memoryBytes: Math.round(gib * 1024 ** 3), slots: 0,
      kinds: ['inference'], gpus: [], models: whole.map(({ file, ...one }) => ({ ...one, ...file })), ...(site && { site }),
      features: lacksStages ? [] : [STAGES],
    }; // prettier-ignore
    if (slots > 0) {
      Object.assign(capabilities, { slots, kinds: ['inference', 'process'], sandbox: 'strong', level: LEVEL });
    }
    const slices = (): CachedSlice[] => this.downloads.filter((one) => one !== 'whole');
    const files: Partial<ModelFiles> = {
      used: async () => {},
      fetch: () => new Promise(() => void this.downloads.push('whole')),
      fetchSlice: async ({ table, layers }, _transfer, onProgress) => {
        if (!slices().some(({ from, to }) => from === layers.from && to === layers.to)) {
          onProgress(1, 2);
          await pause(host, DOWNLOAD_MS);
          this.downloads.push({ table: table.sha256, ...layers });
        }
        return { path: '', layers, modelLayers: LAYERS };
      },
    };
    const start = async (options: ConstructorParameters<typeof SimulatedStage>[0]): Promise<SimulatedStage> => {
      const stage = new SimulatedStage(options, this.faults, (seed) => this.#world.watcher?.computed(this, seed));
      this.stages.push(stage);
      return stage;
    };
    // Without slots, the arguments for attempts are missing.
    const args = {
      capabilities, key: this.#key, log: silent, models: modelsActor, vitals: { ...UNKNOWN_VITALS, power: 'mains' },
      watchVitals: () => () => {}, readLoad: () => ({ load: 0, memoryFreeBytes: 0 }), onRefused() {}, onState() {},
      epochs: { all: () => ({}) }, journal: { pending: () => [], tidy: async () => {} },
      ...(slots > 0 && this.#attemptArgs(process)),
      modelArgs: {
        host, offered: whole.map((one) => ({ ...one, engine: simulatedEngine(host, { memoryBytes: one.file.size, slowdown: () => this.slowdown }) })),
        gpus: { gpus: [], uses: [], deviceFor: () => PROCESSOR }, files: () => files, gridUrl: () => 'http://grid',
        signatory: { device: this.id, key: this.#key }, sequences: 4, log: silent,
        stages: lacksStages ? undefined : { stageStore: new StageStore(slices().reverse()), start },
      },
      openLink: ((events, hello) =>
        createLinkClient<ToAgent, FromAgent>({
          host, peer: this.id, key: this.#key, serverKey: gridKey.publicKey, hello, lane: laneOfReport, limits: AGENT_LINK_LIMITS, entropy: random,
          connect: () => network.dial(process, this.at),
          decode: (raw) => {
            const message = readToAgent(raw);
            this.#world.watcher?.received(this, message);
            this.commands.add(message.type);
            if (message.type === 'frame') this.frames += 1;
            return message;
          },
          ...events,
        })) satisfies LinkArgs['openLink'],
    } as unknown as LinkArgs; // prettier-ignore
    const system = createSystem({ name: this.name, host, onCrash: ({ error }) => crashes.push(error) });
    this.#running = { process, session: system.spawn({ id: 'link', actor: linkActor, restart: 'permanent', args }) };
  }

  #attemptArgs(process: VirtualProcess): Partial<LinkArgs> {
    const { host, network, random, key } = this.#world;
    const attempt = { compute: () => Uint8Array.of(1), durationMs: () => 600_000, upload: async () => {} };
    const events = { onObeyed() {}, onSettled() {}, onEnd() {} };
    const agent = new SimulatedAgent(this.id, this.#key, {
      host,
      network,
      random,
      attempt,
      serverKey: key.publicKey,
      address: () => this.at,
      ...events,
    });
    this.programs = agent.programs;
    return { ...agent.attemptArgs(process), gridUrl: () => 'http://grid' };
  }

  kill(): void {
    const { process } = this.#running ?? {};
    if (process === undefined) return;
    this.#running = undefined;
    process.kill();
    this.#world.network.died(process, false);
    for (const stage of this.stages) stage.crash();
  }

  report(vitals: Partial<Vitals>): void {
    this.#running?.session.vitals({ ...UNKNOWN_VITALS, power: 'mains', ...vitals });
  }
}

export class SplitWorld {
  readonly host: VirtualHost;
  readonly network: SimulatedNetwork;
  readonly random = (length: number): Uint8Array => Uint8Array.from({ length }, () => Math.floor(this.host.random() * 256));
  readonly key: KeyPair;
  readonly crashes: unknown[] = [];
  readonly machines: Machine[] = [];
  watcher: Watcher | undefined;
  readonly #auditShare: number;
  readonly #database = createMemoryDatabase({ randomBytes: this.random });
  readonly tables = this.#database.tables;
  readonly store = this.#database.connect().store;
  readonly #objects = memoryObjects();
  readonly #coordinators = new Map<string, SimulatedCoordinator>();
  readonly #answers = new Map<SimulatedCoordinator, AnswersRef>();
  #starts = 0;

  constructor(seed: number, auditShare: number) {
    this.host = virtualHost(seed);
    this.network = new SimulatedNetwork(this.host);
    this.key = generateKeyPair(this.random);
    this.#auditShare = auditShare;
  }

  /** Runs a test. No actor may crash in it, and the ledgers must add up. */
  static async run(test: (world: SplitWorld) => Promise<void>, { seed = 1, auditShare = 0 } = {}): Promise<void> {
    const world = new SplitWorld(seed, auditShare);
    const { sha256: rangeTable } = world.#objects.keep(Uint8Array.of(1));
    const row = { name: MODEL, sha256: 'b'.repeat(64), size: 4.5 * 1024 ** 3, chunks: rangeTable, header: inventHeader(), adapter: null };
    await world.store.storeModel({ ...row, contextSize: 512, source: 'invented', createdAt: 1 });
    await world.store.updateStoredModel(row, { rangeTable });
    await world.startCoordinator('one');
    await test(world);
    expect(world.crashes).toEqual([]);
  }

  async startCoordinator(address: string): Promise<void> {
    const { host, network, key, random } = this;
    const coordinator = new SimulatedCoordinator(`${address}-${++this.#starts}`, address, {
      host, network, key, random, database: this.#database, databaseClock: host.clock, objects: this.#objects, presence: null,
      paceOf: (one) => () => void this.crashes.push(...ledgerViolations(one.placement)),
      onCrash: (_, { error }) => this.crashes.push(error), onEnd() {},
    }); // prettier-ignore
    this.#coordinators.set(address, coordinator);
    await this.wait(coordinator.boot());
  }

  /** Sends a malformed message to placement. */
  async crashPlacement(): Promise<void> {
    this.#refs('one').placement.open(null as never);
    await this.host.settle();
    expect(this.crashes.splice(0)).toEqual([expect.any(TypeError)]);
  }

  killCoordinator(address: string): void {
    this.#coordinators.get(address)?.crash(false);
  }

  /** Enrols and starts machines. */
  async add(options: Readonly<Record<string, MachineOptions>>): Promise<Machine[]> {
    const added: Machine[] = [];
    for (const [name, own] of Object.entries(options)) {
      const key = generateKeyPair(this.random);
      const machine = new Machine(this, name, key, own);
      const now = this.host.clock.wall();
      await this.store.createEnrolmentToken({
        hash: name,
        name,
        uses: 1,
        expiresAt: now + 1_000,
        createdAt: now,
        trusted: own.trusted === true,
      });
      await this.store.enrol(name, { id: machine.id, name, publicKey: key.publicKey }, now);
      machine.start();
      added.push(machine);
    }
    this.machines.push(...added);
    await this.host.advance(200);
    return added;
  }

  async until(isDone: () => boolean, withinMs = 20_000): Promise<void> {
    for (let ms = 0; ms < withinMs && !isDone(); ms += 50) await this.host.advance(50);
    expect(isDone(), `reached within ${withinMs} ms`).toBe(true);
  }

  /** Advances the time until the work has settled. */
  async wait<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    const settled = (): void => void (isSettled = true);
    work.then(settled, settled);
    await this.host.settle();
    await this.until(() => isSettled);
    return work;
  }

  async model(at = 'one', name = MODEL): Promise<FoundModel> {
    const found = await this.wait(this.#refs(at).allModels.find(name, ASK));
    if (found === null) throw new Error('the model is unknown');
    return found;
  }

  async configure(change: Parameters<typeof configureModel>[2], settleMs = 50, name = MODEL): Promise<void> {
    await this.wait(configureModel({ store: this.store, models: this.#refs('one').allModels }, name, change));
    await this.host.advance(settleMs);
  }

  /** Submits a command with default limits, and returns the job's id. */
  async submit(count: number, fields: object = {}): Promise<string> {
    const id = `00000000-0000-4000-8000-${String(this.tables.jobs.size).padStart(12, '0')}`;
    const spec = JobSpec.parse({ version: 1, name: 'sleep', run: ['sleep', '600'], shards: { count }, ...fields });
    const jobs = this.#coordinators.get('one')?.jobService ?? expect.unreachable();
    await this.wait(jobs.submit({ id, spec }, { tenant: 'default', name: 'ann', role: 'submitter' }));
    return id;
  }

  /** An admin's change of the device pools. */
  async changePools(change: (pools: PoolService) => Promise<unknown>): Promise<void> {
    await this.wait(change(new PoolService({ store: this.store, devices: this.#refs('one').allDevices, clock: this.host.clock })));
  }

  /** Breaks a machine's connection, and lets it connect again after `ms`. */
  async disconnect({ name }: Machine, ms: number): Promise<void> {
    this.network.block(name, 'one-1');
    this.network.cut(name, 1);
    await this.host.advance(ms);
    this.network.unblockAll();
  }

  /** Makes the model's ranges unreadable. */
  async loseRangeTable(): Promise<void> {
    for await (const { sha256 } of this.#objects.list()) await this.#objects.delete(sha256);
  }

  hosts(): Promise<readonly StageHost[]> {
    return this.#refs('one').allModels.stageHosts({ model: MODEL, sha256: 'b'.repeat(64), table: undefined, limits: {}, include: [] }, ASK);
  }

  async replicas(at = 'one'): Promise<readonly ReplicaReport[]> {
    return (await this.wait((await this.model(at)).pool.report(undefined, ASK))).replicas;
  }

  /** The machines of the first replica, in the order of their layers. */
  async chain(at = 'one'): Promise<Machine[]> {
    const [{ stages = [] } = {}] = await this.replicas(at);
    return stages.flatMap(({ device }) => this.machines.filter(({ id }) => id === device));
  }

  async drain({ id, at }: Machine): Promise<{ isDrained(): Promise<boolean> }> {
    const ref = await this.wait(this.#refs(at).devices.find(id, ASK));
    ref?.drain({ endsAt: Number.MAX_SAFE_INTEGER });
    return { isDrained: async () => ref !== null && (await this.wait(ref.summary(undefined, ASK))).drained === true };
  }

  async stream(tokens: number, options: StreamOptions = {}): Promise<Stream> {
    const { at = 'one', quorum = 1, notOn = [], tenant = 'default', model: name = MODEL, seed = 1, pools, priority = 0 } = options;
    const { pool, model } = await this.model(at, name);
    const stream: Stream = { id: randomUUID(), text: '' };
    const request = { prompt: 'Count', sampling: { maxTokens: tokens, temperature: 0, topP: 1, seed, stop: [] } };
    const sink: GenerationArgs['sink'] = {
      started: (device) => void (stream.device = device),
      text: (text) => void (stream.text += text),
      ended: () => void (stream.end = 'length'),
      failed: (error) => void (stream.end = error),
      refused: ({ reason }) => void this.crashes.push(reason),
    };
    const usage = { tenant, apiKey: 'key' };
    this.#generate(at, {
      generation: stream.id,
      model: name,
      pools,
      priority,
      modelFile: model.sha256,
      pool,
      work: { request },
      usage,
      sink,
      quorum,
      notOn,
      isProbe: options.isProbe === true,
      deviceLimits: options.deviceLimits,
      modelScopes: options.modelScopes,
    });
    return stream;
  }

  /** Waits for the end of a stream, and checks that no token is missing or repeated. */
  async expectComplete(stream: Stream, tokens: number): Promise<void> {
    await this.until(() => stream.end !== undefined, 60_000);
    expect(stream).toMatchObject({ end: 'length', text: textOf(tokens) });
  }

  #generate(at: string, args: Omit<GenerationArgs, 'services' | 'usageLog' | 'answers' | 'attemptId'>): GenerationRef {
    const coordinator = this.#coordinators.get(at);
    if (coordinator?.system == null) throw new Error(`no coordinator ${at}`);
    const { system } = coordinator;
    // All that generations and audits use.
    const services = { store: this.store, key: this.key, log: silent, retrying: (work: () => unknown) => work() } as unknown as Services;
    const generate = (audit: typeof args): GenerationRef => this.#generate(at, audit);
    const answers =
      this.#answers.get(coordinator) ??
      system.spawn({
        actor: answersActor,
        restart: 'permanent',
        args: { services, auditShare: this.#auditShare, coin: auditCoin, randomId: randomUUID, generate },
      });
    this.#answers.set(coordinator, answers);
    const { usageLog } = this.#refs(at);
    return system.spawn({
      actor: generationActor,
      restart: 'temporary',
      args: { ...args, services, usageLog, answers, attemptId: randomUUID },
    });
  }

  #refs(at: string): NonNullable<SimulatedCoordinator['refs']> {
    const refs = this.#coordinators.get(at)?.refs;
    if (refs == null) throw new Error(`no coordinator ${at}`);
    return refs;
  }
}
