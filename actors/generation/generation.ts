import type { Context } from '#runtime/actor/actor.ts';
import type { AnyRef } from '#runtime/actor/ref.ts';

import type { GenerationAttempt } from './attempt.ts';
import { Deadline } from './deadline.ts';
import type { GenerationArgs } from './generation-args.ts';
import { estimateTokenCount, type GenerationLimits, LIMITS, type ModelWork } from './generation-work.ts';
import type { GenerationProtocol } from './generation.protocol.ts';
import { AttemptHistory, type Phase } from './generation.state.ts';
import { ReplicaRequest } from './replica-request.ts';
import { TokenLog } from './token-log.ts';

/** `cancel`: the attempt may still be running on its device. */
export type AttemptState = 'cancel' | 'stopped';

/** The state of one open completion, and what it holds: a place in a queue, a slot on a replica and one timeout. */
export class Generation {
  readonly context: Context<typeof GenerationProtocol>;
  readonly args: GenerationArgs;
  /** Monotonic, ms. The time to the first token counts from here. */
  readonly askedAt: number;
  readonly limits: GenerationLimits;
  readonly quorum: number;
  readonly log: TokenLog;
  readonly history: AttemptHistory;
  readonly replicaRequest: ReplicaRequest;
  readonly deadline: Deadline;
  /** Used until a device reports the real number. */
  readonly estimatedPromptTokens: number;
  phase: Phase = { name: 'waiting' };
  readonly work: ModelWork;
  /** The model's file may be replaced until the first output. */
  modelFile: string;

  constructor(context: Context<typeof GenerationProtocol>, args: GenerationArgs) {
    const { work } = args;
    this.askedAt = context.clock.now();
    this.context = context;
    this.args = args;
    this.limits = { ...LIMITS, ...args.limits };
    this.quorum = args.quorum ?? 1;
    this.log = new TokenLog(args.shown !== undefined);
    this.history = new AttemptHistory(args.notOn ?? []);
    this.replicaRequest = new ReplicaRequest(context.self, args, (ref) => this.watch(ref));
    this.deadline = new Deadline({ now: () => context.clock.now(), after: (ms, run) => context.after(ms, run) });
    this.estimatedPromptTokens = estimateTokenCount(
      'task' in work ? work.task : [work.request.messages, work.request.prompt, work.request.toolUse],
    );
    this.work = work;
    this.modelFile = args.modelFile;
  }

  get attempt(): GenerationAttempt | undefined {
    return this.phase.name === 'generating' ? this.phase.attempt : undefined;
  }

  get completionTokens(): number {
    return this.log.countFor(this.work);
  }

  get isAudit(): boolean {
    return 'task' in this.work && this.work.task.kind === 'audit';
  }

  get firstTokenTimeoutMs(): number {
    return this.limits.firstTokenMs + (this.estimatedPromptTokens + this.log.tokens.length) * this.limits.readTokenMs;
  }

  /**
   * Watches another actor. A termination signal overtakes queued messages, so the actor sends itself a message, which arrives after them.
   */
  watch(ref: AnyRef): () => void {
    return this.context.watch(ref, () => void this.context.self.gone(ref));
  }

  /** Goes from `generating` to `waiting`, and frees the slot for others. */
  releaseAttempt(state: AttemptState): void {
    const { attempt, log, context } = this;
    if (attempt === undefined) return;
    this.phase = { name: 'waiting' };
    attempt.unwatch();
    if (state === 'cancel') attempt.ref.cancelGeneration(attempt.id);
    const { lane } = this.args;
    if (lane !== undefined) lane.pool = attempt.pool;
    attempt.pool.release({
      keepFor: state === 'stopped' && lane?.hasNext() === true ? lane.id : undefined,
      device: attempt.device,
      owner: context.self,
      tokens: log.takeUncharged(this.work),
      speed: attempt.speed.sample,
      // A resumed attempt has also read the earlier output.
      timing: attempt.tokensFrom === 0 ? attempt.speed.timing : undefined,
    });
    log.earlierText += attempt.output.text;
  }

  /** Gives up the place in the queue and the slot. */
  releaseAll(state: AttemptState): void {
    this.replicaRequest.withdraw();
    this.releaseAttempt(state);
  }
}
