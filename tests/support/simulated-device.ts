import type { DevicesRef } from '#actors/device/devices.protocol.ts';
import { bufferLink } from '#actors/device/buffered-link.ts';
import { inBatches } from '#agent/link/vote-batches.ts';
import { type AttemptSpec, commandsOf, type FromAgent, NOTHING_HELD, type ToAgent, type VoteMessage } from '#contract/agent/agent-link.ts';
import type { PeerCommand } from '#contract/agent/peer-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { SandboxGrade } from '#contract/jobs/requirements.ts';
import { LEVEL } from '#contract/level.ts';
import { fenceText, type SignedRequest } from '#contract/primitives.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import { batchVotes } from '#contract/receipts/vote-batch.ts';
import type { Host } from '#runtime/actor/host.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { DEFAULT_LIMITS } from '#runtime/link/limits.ts';
import { messageSize } from '#runtime/link/message-size.ts';
import type { LinkSession } from '#runtime/link/server-link.ts';

/** A simulated device's result for a command. Null: it never responds. */
export type Answer = (
  command: AttemptSpec,
  device: SimulatedDevice,
) => { output: Uint8Array; spoil?: (vote: VoteMessage) => VoteMessage } | 'fails' | null;

/** The capabilities that differ between simulated devices. `cpu` is the processor family, and `site` the location. */
export interface OwnCapabilities {
  readonly os?: 'linux' | 'darwin' | 'win32';
  readonly cpu?: string;
  readonly site?: string;
  readonly memoryBytes?: number;
  readonly sandbox?: SandboxGrade;
  readonly features?: string[];
  readonly kinds?: ('wasm' | 'process' | 'inference')[];
}

const CAPABILITIES = {
  agentVersion: 'simulated',
  level: LEVEL,
  hostname: 'simulated',
  os: 'linux',
  arch: 'x64',
  cpu: 'simulated',
  cores: 2,
  memoryBytes: 1_000_000_000,
  slots: 2,
  kinds: ['wasm'],
  gpus: [],
  models: [],
} satisfies Parameters<typeof helloOf>[0];

const VITALS = { power: 'mains', owner: 'unwatched', celsius: null, diskFreeBytes: null, gpuUsedBytes: [] } satisfies Vitals;

function helloOf(
  capabilities: OwnCapabilities & {
    agentVersion: string;
    level: number;
    hostname: string;
    os: NonNullable<OwnCapabilities['os']>;
    arch: 'x64';
    cores: number;
    memoryBytes: number;
    slots: number;
    kinds: NonNullable<OwnCapabilities['kinds']>;
    gpus: [];
    models: [];
    features?: string[];
  },
  held: AttemptSpec['fence'][],
  vitals?: Partial<Vitals>,
) {
  return { capabilities, vitals: { ...VITALS, ...vitals }, held, epochs: {}, ...NOTHING_HELD };
}

/**
 * A simulated agent at the level of link messages. It takes commands, waits for a random time, votes with a real signature, keeps its votes
 * until they are settled, and can reconnect after its session was cut.
 */
export class SimulatedDevice {
  readonly id: string;
  readonly key: KeyPair;
  readonly settled: { fence: string; outcome: string; reason: string | undefined }[] = [];
  /** The fences whose votes the grid asked it to resend. It keeps no settled votes, so it only records the request. */
  readonly recalled: string[] = [];
  /** The grid's replies to its offers of outputs, checkpoints and failed files. */
  readonly permits: { readonly put?: SignedRequest | undefined }[] = [];
  /** What it was told about peers. */
  readonly peering: PeerCommand[] = [];
  readonly #host: Host;
  readonly #answer: Answer;
  readonly #own: OwnCapabilities;
  readonly #vitals: Partial<Vitals> | undefined;
  readonly #devices: DevicesRef;
  readonly #unsettled = new Map<string, VoteMessage>();
  readonly #running = new Map<string, AttemptSpec>();
  #link: { toGrid(message: FromAgent): void; cut(reason: string): void } | null = null;
  #generation = 0;
  /** Finished attempts that wait to be signed as one batch. */
  #gathering: { readonly command: AttemptSpec; readonly output: Uint8Array }[] = [];

  constructor(options: {
    id: string;
    key: KeyPair;
    host: Host;
    devices: DevicesRef;
    answer: Answer;
    own: OwnCapabilities;
    vitals?: Partial<Vitals> | undefined;
  }) {
    this.id = options.id;
    this.key = options.key;
    this.#host = options.host;
    this.#devices = options.devices;
    this.#answer = options.answer;
    this.#own = options.own;
    this.#vitals = options.vitals;
  }

  get connected(): boolean {
    return this.#link !== null;
  }

  connect(): void {
    const generation = ++this.#generation;
    let onMessage: (message: FromAgent) => void | Promise<void> = () => {};
    let onClosed: (reason: string, undelivered: readonly ToAgent[]) => void = () => {};
    let open = true;
    const close = (reason: string): void => {
      if (!open) return;
      open = false;
      if (this.#generation === generation) this.#link = null;
      onClosed(reason, []);
    };
    const held = [...this.#running.values(), ...this.#unsettled.values(), ...this.#gathering.map((g) => g.command)].map((c) => c.fence);
    const hello = helloOf({ ...CAPABILITIES, ...this.#own }, held, this.#vitals);
    const session: LinkSession<FromAgent, ToAgent> = {
      id: `${this.id}-${generation}`,
      peer: this.id,
      send: (message) => {
        if (!open) return 'closed';
        // Like the real link, throw for a message that cannot be sent.
        messageSize(message, DEFAULT_LIMITS.messageBytes);
        this.#host.scheduler.after(1, () => {
          if (open) this.#obey(message);
        });
        return 'accepted';
      },
      onMessage(callback) {
        onMessage = callback;
      },
      onSuspended: () => {},
      onResumed: () => {},
      onClosed: (callback) => void (onClosed = callback),
      onRoom: () => {},
      rest: () => {},
      close,
    };
    this.#link = { toGrid: (message) => this.#host.scheduler.after(1, () => open && void onMessage(message)), cut: close };
    this.#devices.opened({ session: bufferLink(session), hello });
    for (const vote of this.#unsettled.values()) this.#link.toGrid(vote);
  }

  /** Ends the session. Running attempts continue unless `loseWork` is set, as after a power failure. */
  cut(options: { loseWork: boolean }): void {
    this.#link?.cut('cut by the simulation');
    if (!options.loseWork) return;
    this.#running.clear();
    this.#gathering = [];
  }

  send(message: FromAgent): void {
    this.#link?.toGrid(message);
  }

  vote(command: AttemptSpec, output: Uint8Array): VoteMessage {
    const ref = { sha256: sha256Hex(output), size: output.length };
    const { job, shard, fence } = command;
    const claim = { job, shard, fence, module: command.module.sha256, inputDigest: command.inputDigest, output: ref };
    const signature = Buffer.from(this.key.sign(voteBytes(claim))).toString('hex');
    return { type: 'vote', fence, job, shard, output: ref, bytes: output, seconds: 0.1, signature };
  }

  #obey(message: ToAgent): void {
    if (message.type === 'run') this.#run(message);
    if (message.type === 'runs') for (const command of commandsOf(message)) this.#run(command);
    if (message.type === 'votesAccepted') for (const fence of message.fences) this.#settle(fenceText(fence), 'accepted', undefined);
    if (message.type === 'upload' || message.type === 'uploadCheckpoint') this.permits.push(message);
    if (message.type === 'peering' || message.type === 'sources' || message.type === 'seed') this.peering.push(message);
    if (message.type === 'recall') this.recalled.push(...message.fences.map(fenceText));
    if (message.type === 'stop') this.#running.delete(fenceText(message.fence));
    if (message.type === 'voteSettled') this.#settle(fenceText(message.fence), message.outcome, message.reason);
  }

  #settle(fence: string, outcome: string, reason: string | undefined): void {
    this.#unsettled.delete(fence);
    this.settled.push({ fence, outcome, reason });
  }

  /** Signs the gathered votes with one signature. A single vote gets an ordinary one. */
  #voteTogether(): void {
    const done = this.#gathering.splice(0);
    if (done.length === 1) for (const { command, output } of done) this.#send(this.vote(command, output));
    if (done.length < 2) return;
    const votes = done.map(({ command, output }) => this.vote(command, output));
    const statements = done.map(({ command, output }) => {
      const { job, shard, fence, inputDigest } = command;
      const ref = { sha256: sha256Hex(output), size: output.length };
      return voteBytes({ job, shard, fence, module: command.module.sha256, inputDigest, output: ref });
    });
    const { bytes, places } = batchVotes(statements, sha256);
    const signature = Buffer.from(this.key.sign(bytes)).toString('hex');
    const signed = votes.map((vote, n) => {
      const batch = places[n];
      return { ...vote, signature, ...(batch === undefined ? {} : { batch }) };
    });
    for (const vote of signed) this.#unsettled.set(fenceText(vote.fence), vote);
    for (const { message } of inBatches(signed)) this.send(message);
  }

  #send(vote: VoteMessage): void {
    this.#unsettled.set(fenceText(vote.fence), vote);
    this.send(vote);
  }

  #run(command: AttemptSpec): void {
    const key = fenceText(command.fence);
    this.#running.set(key, command);
    this.#host.scheduler.after(10 + this.#host.random() * 200, () => {
      // The attempt was stopped, or lost in a power failure.
      if (!this.#running.delete(key)) return;
      const answer = this.#answer(command, this);
      if (answer === null) return;
      if (answer === 'fails')
        return this.send({
          type: 'attemptFailed',
          fence: command.fence,
          job: command.job,
          shard: command.shard,
          reason: 'simulated',
          cause: { code: 'other' },
        });
      if (answer.spoil === undefined && this.#host.random() < 0.5) {
        if (this.#gathering.push({ command, output: answer.output }) === 1) this.#host.scheduler.after(50, () => this.#voteTogether());
        return;
      }
      const vote = this.vote(command, answer.output);
      this.#unsettled.set(key, vote);
      this.send(answer.spoil?.(vote) ?? vote);
    });
  }
}
