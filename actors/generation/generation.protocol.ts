import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { RouteStage } from '#actors/device/models/stage.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { AnyRef, Ref } from '#runtime/actor/ref.ts';
import type { GridError } from '#runtime/errors.ts';

type Message<T extends FromAgent['type']> = Omit<Extract<FromAgent, { type: T }>, 'type'> & {
  /**
   * The position among the reports of its attempt, from 0. A full mailbox drops reports, and the sender cannot see that on another
   * coordinator. Token positions do not reveal every loss: upstream text has none, and the last tokens have no successor. Absent when the
   * DeviceActor itself ends the attempt.
   */
  sequence?: number;
};

type Routes = readonly (readonly RouteStage[])[];

/** One open completion. It runs on the client's coordinator and owns the token log. */
export const GenerationProtocol = protocol('generation', {
  /** From the ModelPoolActor: the granted replica and its model file, or the reason why there is none. */
  replica: tell<{ device: string; ref: DeviceRef; pool: ModelPoolRef; file: string }>(),
  noReplica: tell<GridError>(),
  /** Precedes `noReplica` if the device pools of the request rule out some devices. */
  outside: tell<readonly string[]>(),
  /** The request was forwarded to this pool. The generation watches it, because a pool keeps its queue only in memory. */
  queued: tell<ModelPoolRef>(),
  /** The given actor no longer knows the generation: it has ended or restarted. */
  gone: tell<AnyRef>(),
  tokens: tell<Message<'tokens'>>(),
  values: tell<Message<'values'>>(),
  /** The completion is whole, and `ended` follows with its statement. */
  ending: tell<Message<'generationEnding'> & { routes?: Routes }>(),
  /** `routes`: on a split model, the stages of each route of the attempt; the first is empty if it is unknown. */
  ended: tell<Message<'generationEnded'> & { routes?: Routes }>(),
  /** This attempt should move: its device is unreachable, drained or too hot. It continues until another replica is found. */
  leave: tell<string>(),
  /** As `leave`, but only to a machine that is not in use: this device's user has returned, or it is on battery. */
  makeWay: tell<string>(),
  /** From the ModelPoolActor: another API key needs the slot. The generation releases it and queues again. */
  preempt: tell(),
  /** Withdraws `leave` or `makeWay` for this attempt. */
  back: tell<string>(),
  /** From the AnswersActor, about an answer that needs a quorum: how many devices agree on it, its author included. */
  judged: tell<{ agree: number; why: string }>(),
  cancel: tell(),
  /** Another part of the same request was refused. The generation is cancelled, and costs nothing unless it has produced output. */
  refused: tell(),
});
// An interface and not a type alias, because the refs of actors refer to each other, which only interfaces allow.
export interface GenerationRef extends Ref<typeof GenerationProtocol> {}
