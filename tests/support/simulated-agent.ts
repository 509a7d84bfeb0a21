import { uploaderOf } from '#actors/services/ownership/device-uploads.ts';
import { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { PROCESSOR } from '#agent/inference/compute-device.ts';
import type { ModelsArgs } from '#agent/models/models.actor.ts';
import { ModelsProtocol } from '#agent/models/models.protocol.ts';
import type { Epochs } from '#agent/link/epochs.ts';
import type { Journal } from '#agent/link/journal.ts';
import type { LinkArgs } from '#agent/link/link-args.ts';
import { linkActor } from '#agent/link/link.actor.ts';
import type { LinkRef } from '#agent/link/link.protocol.ts';
import { laneOfReport } from '#contract/agent/agent-lanes.ts';
import { AGENT_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { readToAgent } from '#contract/agent/agent-link-readers.ts';
import type { ToAgent, Capabilities, FromAgent, AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { fenceText } from '#contract/primitives.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { pause } from '#runtime/actor/pause.ts';
import { createSystem, type System } from '#runtime/actor/system.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient, type LinkClient } from '#runtime/link/client.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';
import type { LinkLimits } from '#runtime/link/limits.ts';
import { LEVEL } from '#contract/level.ts';

import { type SimulatedProgram, simulatedAttempt, type AttemptWorld } from './simulated-attempt.ts';
import type { SimulatedNetwork } from './simulated-network.ts';
import { virtualProcess, type VirtualProcess } from './virtual-process.ts';

const silent: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => silent };

const VITALS: Vitals = { ...UNKNOWN_VITALS, power: 'mains' };

const CAPABILITIES: Capabilities = {
  agentVersion: 'simulated',
  hostname: 'simulated',
  os: 'linux',
  arch: 'x64',
  cores: 2,
  memoryBytes: 1_000_000_000,
  slots: 2,
  kinds: ['wasm'],
  gpus: [],
  models: [],
  level: LEVEL,
};

function noFiles(): never {
  throw new Error('no model is fetched in the simulation of jobs');
}

/** No model is served in the simulation of jobs. */
const noModels = defineActor<typeof ModelsProtocol, ModelsArgs>({
  protocol: ModelsProtocol,
  start: () => ({
    load: () => {},
    unload: () => {},
    tryModel: () => {},
    unloadNow: () => {},
    unloadAll: () => {},
    cancelLoads: () => {},
    unloadIdle: () => {},
    limited: () => {},
    reviewMemory: () => {},
    generate: () => {},
    compute: () => {},
    cancel: () => {},
    stage: () => {},
    inUse: () => {},
    abandon: () => {},
  }),
});

export interface AgentWorld {
  readonly host: VirtualHost;
  readonly network: SimulatedNetwork;
  readonly random: (length: number) => Uint8Array;
  /** The drift of its machine's clock; see `virtualProcess`. Default: none. */
  readonly drift?: () => number;
  /** The grid's public key. */
  readonly serverKey: string;
  readonly address: () => string;
  /** Replace those of a plain WASM machine. */
  readonly capabilities?: Partial<Capabilities>;
  readonly linkLimits?: Partial<LinkLimits>;
  readonly attempt: Omit<AttemptWorld, 'onObeyed' | 'files' | 'programs'>;
  readonly onObeyed: (agent: SimulatedAgent, command: AttemptSpec) => void;
  /** Called when the grid has accepted this vote as durable, or refused it. The agent then no longer resends it on its own. */
  readonly onSettled: (agent: SimulatedAgent, vote: VoteMessage, isAccepted: boolean) => void;
  /** Called for each message that reaches the machine. */
  readonly onMessage?: (agent: SimulatedAgent, message: ToAgent) => void;
  /** When a leased worker's reply is sent, in ms from now, whatever has become of its lease by then. Default: once, at once. */
  readonly replyTimes?: (() => readonly number[]) | undefined;
  /** The agent sends an acknowledged vote again. */
  readonly onRecalled?: (agent: SimulatedAgent, vote: VoteMessage) => void;
  /** Called with a process's actor system just before the process ends. */
  readonly onEnd: (system: System) => void;
}

/** What survives a crash: the votes, large outputs and epochs that had reached the disk. */
interface Disk {
  readonly votes: Map<string, VoteMessage>;
  readonly acknowledged: Map<string, VoteMessage>;
  readonly outputs: Map<string, Uint8Array>;
  readonly epochs: Map<string, number>;
  full: boolean;
}

/** One machine: the real LinkActor and link over a simulated network, disk and driver. */
export class SimulatedAgent {
  readonly id: string;
  readonly key: KeyPair;
  readonly disk: Disk = { votes: new Map(), acknowledged: new Map(), outputs: new Map(), epochs: new Map(), full: false };
  readonly #world: AgentWorld;
  #life: { readonly process: VirtualProcess; readonly system: System; readonly session: LinkRef } | null = null;
  #lives = 0;
  refusedForGood = false;
  /** Default: all of it. */
  memoryFreeBytes: number | undefined;
  sendWakePacket: LinkArgs['sendWakePacket'];
  readonly programs: SimulatedProgram[] = [];
  readonly #asleep: SimulatedProgram[] = [];
  #vitals = VITALS;

  constructor(id: string, key: KeyPair, world: AgentWorld) {
    this.id = id;
    this.key = key;
    this.#world = world;
  }

  get process(): VirtualProcess | null {
    return this.#life?.process ?? null;
  }

  get vitals(): Vitals {
    return this.#vitals;
  }

  get system(): System | null {
    return this.#life?.system ?? null;
  }

  start(): void {
    if (this.#life !== null) return;
    const { host, network, serverKey, address, random, capabilities: own = {} } = this.#world;
    this.#lives += 1;
    const process = virtualProcess(host, this.id, this.#world.drift?.());
    const system = createSystem({ name: `${this.id}.${this.#lives}`, host: process.host });
    const session = system.spawn({
      id: 'link',
      actor: linkActor,
      restart: 'permanent',
      args: {
        capabilities: { ...CAPABILITIES, ...own },
        vitals: this.#vitals,
        watchVitals: () => () => undefined,
        readLoad: () => ({ load: 0, memoryFreeBytes: this.memoryFreeBytes ?? own.memoryBytes ?? CAPABILITIES.memoryBytes }),
        key: this.key,
        gridUrl: () => 'http://grid',
        log: silent,
        ...this.attemptArgs(process),
        models: noModels,
        modelArgs: {
          host: process.host,
          offered: [],
          gpus: { gpus: [], uses: [], deviceFor: () => PROCESSOR },
          files: noFiles,
          gridUrl: () => 'http://grid',
          signatory: { device: this.id, key: this.key },
          sequences: 1,
          log: silent,
        },
        sendWakePacket: async (order) => this.sendWakePacket?.(order),
        onUpdate: ({ type, id }, report) => void (type === 'update' && report({ type: 'updateState', id, state: 'staged' })),
        openLink: (events, hello) =>
          this.#withLateReplies(
            process,
            createLinkClient<ToAgent, FromAgent>({
              host: process.host,
              connect: () => network.dial(process, address()),
              peer: this.id,
              key: this.key,
              serverKey,
              hello,
              decode: (raw) => {
                const message = readToAgent(raw);
                this.#world.onMessage?.(this, message);
                return message;
              },
              lane: laneOfReport,
              limits: { ...AGENT_LINK_LIMITS, ...this.#world.linkLimits },
              entropy: random,
              ...events,
            }),
          ),
        onRefused: () => (this.refusedForGood = true),
        onState: () => {},
      },
    });
    this.#life = { process, system, session };
  }

  /** What a session in this process needs to run the machine's programs. */
  attemptArgs(process: VirtualProcess) {
    /** The folders of running attempts: emptied at each start. */
    const files = new Map<string, Uint8Array>();
    return {
      epochs: this.#openEpochs(process),
      journal: this.#openJournal(process, files),
      runner: { run: () => Promise.reject(new Error('the simulated attempt runs nothing')) },
      cacheFolder: '',
      bundles: new BundleCache({ folder: '', maxBytes: 0, now: () => 0 }),
      environments: new EnvironmentCache({ folder: '', maxBytes: 0, now: () => 0 }),
      workFolder: '',
      upload: async (file, put) => this.#world.attempt.upload(this.disk.outputs.get(file) ?? new Uint8Array(), put),
      // The simulation has no gateway, so each output is staged for the owner that the URL's token names.
      uploadBatch: async (outputs, put) => {
        const { tenant, work } = JSON.parse(Buffer.from(/token=([^.]+)/.exec(put.url)?.[1] ?? '', 'base64url').toString());
        for (const { file, output } of outputs) {
          const url = `memory:${output.sha256}#${uploaderOf({ tenant, ...work })}`;
          await this.#world.attempt.upload(this.disk.outputs.get(file) ?? new Uint8Array(), { ...put, url });
        }
      },
      attempt: simulatedAttempt({
        ...this.#world.attempt,
        files,
        programs: this.programs,
        onObeyed: (command) => this.#world.onObeyed(this, command),
      }),
    } satisfies Partial<LinkArgs>;
  }

  /** Delivers a command that was delayed for a long time. */
  hears(command: AttemptSpec): void {
    this.#life?.session.message({ message: command, consumed: () => undefined });
  }

  senses(change: Partial<Vitals>): void {
    this.#vitals = { ...VITALS, ...change };
    this.#life?.session.vitals(this.#vitals);
  }

  /** Unlike a frozen agent, a sleeping machine does not run its programs either. */
  sleep(): void {
    this.#asleep.push(...this.programs.filter(({ state }) => state === 'running'));
    for (const program of this.#asleep) program.become('suspended');
    this.process?.freeze();
  }

  wake(): void {
    for (const program of this.#asleep.splice(0)) program.become('running');
    this.process?.thaw();
  }

  /** Simulates a power failure or SIGKILL: everything that was not on the disk is lost. */
  crash(silently: boolean): void {
    const incarnation = this.#life;
    if (incarnation === null) return;
    this.#life = null;
    for (const program of this.programs) program.become('stopped');
    this.#world.onEnd(incarnation.system);
    incarnation.process.kill();
    this.#world.network.died(incarnation.process, silently);
  }

  #withLateReplies({ host }: VirtualProcess, link: LinkClient<FromAgent>): LinkClient<FromAgent> {
    const { replyTimes } = this.#world;
    const send = link.send.bind(link);
    if (replyTimes === undefined) return link;
    return Object.assign(link, {
      send(message: FromAgent) {
        if (message.type !== 'reply') return send(message);
        const times = replyTimes();
        for (const ms of times) if (ms > 0) host.scheduler.after(ms, () => void send(message));
        return times.includes(0) ? send(message) : 'accepted';
      },
    });
  }

  #openEpochs(process: VirtualProcess): Epochs {
    const { disk } = this;
    const highest = new Map(disk.epochs);
    let writing = Promise.resolve();
    return {
      admit: async (partition, epoch) => {
        const key = String(partition);
        const known = highest.get(key) ?? -1;
        if (epoch < known) return false;
        if (epoch > known) {
          highest.set(key, epoch);
          writing = writing.then(async () => {
            await this.#write(process);
            for (const [name, value] of highest) disk.epochs.set(name, value);
          });
        }
        await writing;
        return true;
      },
      all: () => Object.fromEntries(highest),
    };
  }

  #openJournal(process: VirtualProcess, files: ReadonlyMap<string, Uint8Array>): Journal {
    const { disk } = this;
    const votes = new Map(disk.votes);
    /** The votes that are being moved from the pending folder to the acknowledged one. */
    const moving = new Map<string, Promise<void>>();
    const remove = async (key: string, kept?: VoteMessage): Promise<void> => {
      if (!votes.delete(key)) return;
      await this.#write(process);
      if (kept !== undefined) disk.acknowledged.set(key, kept);
      disk.votes.delete(key);
      disk.outputs.delete(key);
    };
    const settle = async (key: string, isAccepted: boolean): Promise<void> => {
      const vote = votes.get(key);
      if (vote === undefined) return;
      this.#world.onSettled(this, vote, isAccepted);
      moving.set(key, remove(key, isAccepted ? vote : undefined));
      await moving.get(key);
      moving.delete(key);
    };
    return {
      add: async (vote, output) => {
        await this.#write(process);
        if (disk.full) throw new Error('ENOSPC: no space left on device');
        if (output !== undefined) disk.outputs.set(fenceText(vote.fence), files.get(output) ?? new Uint8Array());
        disk.votes.set(fenceText(vote.fence), vote);
        votes.set(fenceText(vote.fence), vote);
      },
      acknowledge: (fence) => settle(fenceText(fence), true),
      settle: (fence) => settle(fenceText(fence), false),
      recall: async (fence) => {
        const key = fenceText(fence);
        if (votes.has(key)) return;
        await moving.get(key);
        await this.#write(process);
        const vote = disk.acknowledged.get(key);
        if (vote === undefined) return;
        disk.acknowledged.delete(key);
        disk.votes.set(key, vote);
        votes.set(key, vote);
        this.#world.onRecalled?.(this, vote);
      },
      jobs: () => [],
      erase: () => Promise.reject(new Error('the simulated agent is sent no erasures')),
      tidy: () => Promise.resolve(),
      discard: (fence) => remove(fenceText(fence)),
      filesOf(fence) {
        const vote = votes.get(fenceText(fence));
        return vote !== undefined && disk.outputs.has(fenceText(fence)) ? [{ file: fenceText(fence), output: vote.output }] : [];
      },
      pending: () => (votes.size === 0 ? [] : [...votes.values()].sort((a, b) => a.fence.seq - b.fence.seq)),
    };
  }

  /** Simulates a write with fsync, in this process's time. A dead process's write never completes. */
  async #write(process: VirtualProcess): Promise<void> {
    await pause(process.host, 0.5 + this.#world.host.random() * 3);
  }
}
