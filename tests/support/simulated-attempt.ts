import type { AttemptArgs } from '#agent/attempt/attempt.actor.ts';
import { AttemptProtocol } from '#agent/attempt/attempt.protocol.ts';
import type { LeasedCalls } from '#agent/drivers/driver.ts';
import type { AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import { type ResourceSample, SAMPLE_EVERY_MS } from '#contract/agent/attempt-report.ts';
import { MAX_LEASE_BYTES } from '#contract/agent/lease-link.ts';
import { fenceText, INLINE_LIMIT, type Fence, type ObjectRef, type SignedRequest } from '#contract/primitives.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { type Context, type Timer, defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { exceeded, memoryReason } from '#agent/drivers/limit-reasons.ts';

export interface ProgramFailure {
  readonly fails: string;
  readonly facts?: Partial<ShardFailure>;
}

export interface AttemptWorld {
  /** Returns the command's output on this machine, or the reason for its failure. */
  readonly compute: (command: AttemptSpec) => Uint8Array | Promise<Uint8Array> | ProgramFailure;
  /** The attempt's duration in milliseconds. */
  readonly durationMs: (command: AttemptSpec) => number;
  /** The memory that the program uses from half of its time on, when it fails if that exceeds its limit. Samples show it earlier. Default: 16. */
  readonly memoryMiB?: ((command: AttemptSpec) => number) | undefined;
  /** A long program uses that memory from this time on. */
  readonly allocatesWithinMs?: number | undefined;
  /** Performs an upload that the grid has signed. Rejects if the object store is full, and the work is then lost. */
  readonly upload: (bytes: Uint8Array, put: SignedRequest) => Promise<void>;
  /** Holds each output until its vote is on the disk. */
  readonly files: Map<string, Uint8Array>;
  /** Called for each command that the agent starts to run. */
  readonly onObeyed: (command: AttemptSpec) => void;
  /** Receives each program that starts. */
  readonly programs: SimulatedProgram[];
}

/** A program that needs some time, which does not pass while it is suspended. */
export class SimulatedProgram {
  readonly command: AttemptSpec;
  state: 'running' | 'suspended' | 'finished' | 'stopped' = 'suspended';
  suspensions = 0;
  /** What the driver of a session would get from its agent. */
  user: AttemptArgs['user'];
  readonly #now: () => number;
  readonly #arm: () => Timer;
  #timer: Timer | undefined;
  #ranMs = 0;
  #since = 0;

  constructor(context: Context<typeof AttemptProtocol>, command: AttemptSpec, durationMs: number, finished: () => void) {
    this.command = command;
    this.#now = () => context.clock.now();
    this.#arm = () => context.after(durationMs - this.#ranMs, () => (this.become('finished'), finished()));
  }

  get ranMs(): number {
    return this.#ranMs + (this.state === 'running' ? this.#now() - this.#since : 0);
  }

  get isLive(): boolean {
    return this.state === 'running' || this.state === 'suspended';
  }

  become(state: SimulatedProgram['state']): void {
    if (!this.isLive) return;
    if (this.state === 'running' && state === 'suspended') this.suspensions += 1;
    [this.#ranMs, this.#since, this.state] = [this.ranMs, this.#now(), state];
    this.#timer?.cancel();
    if (state === 'running') this.#timer = this.#arm();
  }
}

/** The checkpoint that an attempt makes halfway. Its bytes are unique to the attempt. */
export function checkpointOf(fence: Fence): Uint8Array {
  return new TextEncoder().encode(`where ${fenceText(fence)} stands`);
}

/** An attempt without files, processes or WASM. It waits in virtual time, and then offers, uploads and votes like a real one. */
export function simulatedAttempt(world: AttemptWorld): ActorDefinition<typeof AttemptProtocol, AttemptArgs> {
  return defineActor({
    protocol: AttemptProtocol,
    start(context, { command, owner, signer, isQueued, onSaved, calls, onMemory, isUnhurried, user }: AttemptArgs) {
      const { fence, job, shard } = command;
      const limitMiB = user?.growth?.maxMiB ?? command.limits.memoryMiB;
      let program: SimulatedProgram | undefined;
      context.onStop(() => program?.become('stopped'));

      function fail(reason: string, fault?: 'program', facts?: Partial<ShardFailure>): void {
        owner.failed({ fence, job, shard, reason, fault, facts });
        context.stop();
      }

      function vote({ output, bytes }: { output: ObjectRef; bytes: Uint8Array }): void {
        const claim = { job, shard, fence, module: command.module.sha256, inputDigest: command.inputDigest, output };
        const isSmall = output.size <= INLINE_LIMIT;
        context.pipe(signer.sign(job, voteBytes(claim)), (signed) => {
          if (!signed.ok) return fail(String(signed.error));
          const message: VoteMessage = {
            type: 'vote',
            fence,
            job,
            shard,
            output,
            ...(isSmall ? { bytes } : {}),
            seconds: (program?.ranMs ?? 0) / 1_000,
            ...signed.value,
          };
          if (!isSmall) world.files.set(fenceText(fence), bytes);
          owner.finished(isSmall ? { vote: message } : { vote: message, output: fenceText(fence) });
          if (isSmall) context.stop();
        });
      }

      const bytes = checkpointOf(fence);
      const checkpoint = { sha256: sha256Hex(bytes), size: bytes.length };
      const tellCheckpoint = (event: 'offered' | 'stored'): void =>
        owner.checkpoint({ type: 'checkpoint', fence, event, checkpoint, steps: 1 });

      let saving: 'offered' | 'stored' | undefined;
      function save(): void {
        if (saving === undefined) tellCheckpoint((saving = 'offered'));
      }

      let sample: ResourceSample | undefined;
      const sendSample = (): void => sample && owner.report({ type: 'attemptReport', fence, logs: [], sample });

      /** One sample stands for all, because the memory does not change. */
      function measure(mib = 16): void {
        sample = { cores: 1, memoryBytes: Math.min(mib, limitMiB) * 2 ** 20 };
        sendSample();
      }

      function start(): void {
        world.onObeyed(command);
        if (calls !== undefined) return void context.after(world.durationMs(command), () => serve(calls));
        const durationMs = world.durationMs(command);
        if (command.checkpoint !== undefined) context.after(durationMs / 2, save);
        const mib = world.memoryMiB?.(command);
        if (mib !== undefined) context.after(Math.min(durationMs / 2, world.allocatesWithinMs ?? Infinity), () => allocate(mib));
        if (durationMs > 10_000) context.after(SAMPLE_EVERY_MS, () => measure(mib));
        compute(command, durationMs, end);
      }

      function allocate(mib: number): void {
        const usage = { exitCode: null, seconds: null, peakMemoryBytes: mib * 2 ** 20 };
        owner.report({ type: 'attemptReport', fence, logs: [], usage });
        if (mib <= limitMiB) return onMemory?.(usage.peakMemoryBytes);
        const facts = exceeded('memoryMiB', command.limits.memoryMiB);
        owner.failed({ fence, job, shard, reason: memoryReason(command.limits), fault: 'program', facts });
        context.stop();
      }

      function compute(order: AttemptSpec, durationMs: number, then: typeof end): void {
        program = new SimulatedProgram(context, order, durationMs, () => {
          const made = world.compute(order);
          if (made instanceof Promise) context.pipe(made, (result) => then(result.ok ? result.value : { fails: String(result.error) }));
          else then(made);
        });
        program.user = user;
        program.become('running');
        world.programs.push(program);
      }

      function serve(lease: LeasedCalls): void {
        context.pipe(lease.next(), (next) => {
          const input = next.ok ? next.value : null;
          if (input === null) return end(new Uint8Array());
          const order = { ...command, input: [{ sha256: sha256Hex(input), size: input.length, bytes: input }] };
          compute(order, world.durationMs(order), (made) => {
            if (!(made instanceof Uint8Array) || made.length > MAX_LEASE_BYTES) return end(made);
            lease.reply(made, 0.1);
            serve(lease);
          });
        });
      }

      function end(made: Uint8Array | ProgramFailure): void {
        owner.vacated(fence);
        if (!(made instanceof Uint8Array)) return fail(made.fails, 'program', made.facts);
        vote({ output: { sha256: sha256Hex(made), size: made.length }, bytes: made });
      }

      if (isQueued !== true) start();

      return {
        start,
        checkpointMade: () => undefined,
        checkpointNow: () => undefined,
        suspend() {
          program?.become('suspended');
          if (isUnhurried?.() === true && command.checkpoint !== undefined && saving !== 'stored') save();
          else onSaved?.();
        },
        resume: () => program?.become('running'),
        uploadCheckpoint({ put }) {
          context.pipe(put === null ? Promise.resolve() : world.upload(bytes, put), (result) => {
            if (result.ok) tellCheckpoint((saving = 'stored'));
            if (isUnhurried?.() === true) onSaved?.();
          });
        },
        offerAgain: sendSample,
      };
    },
  });
}
