import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { AnyRef, Ref } from '#runtime/actor/ref.ts';
import type { GridError } from '#runtime/errors.ts';

type Message<T extends FromAgent['type']> = Omit<Extract<FromAgent, { type: T }>, 'type'> & {
  /**
   * The position among the reports of its attempt, from 0. A full mailbox drops reports, and the sender cannot see that on another
   * coordinator. Token positions do not reveal every loss: upstream text has none, and the last tokens have no successor. Absent when the
   * DeviceActor itself ends the attempt, and from coordinators of older releases.
   */
  sequence?: number;
};

/** One open completion: lives where the client's connection ends, owns the token log. */
export const GenerationProtocol = protocol('generation', {
  /** From the ModelPoolActor: where to generate, and with which file, or why nowhere. */
  replica: tell<{ device: string; ref: DeviceRef; pool: ModelPoolRef; file: string }>(),
  noReplica: tell<GridError>(),
  /** It waits there now, says who handed it on. A pool has its queue only in memory. */
  queued: tell<ModelPoolRef>(),
  /** That actor knows nothing of it any more: it ended, as the generation tells itself, or begins anew. */
  gone: tell<AnyRef>(),
  tokens: tell<Message<'tokens'>>(),
  values: tell<Message<'values'>>(),
  /** `tooOld`: so says the DeviceActor of its agent, which was not asked. */
  ended: tell<Message<'generationEnded'> & { tooOld?: true }>(),
  /**
   * The attempt of that name should go on elsewhere: its device does not answer, is drained or too hot. It goes on where it is until
   * another replica is found.
   */
  leave: tell<string>(),
  /** Likewise, but only where no quiet is wanted: its device has its owner back, or runs on its battery. */
  makeWay: tell<string>(),
  /** From the ModelPoolActor: another key's turn has come. The generation gives its slot up and queues again. */
  preempt: tell(),
  /** The attempt of that name may stay after all. */
  back: tell<string>(),
  /** From the AnswersActor, about an answer that needs a quorum: how many devices agree on it, its author included. */
  judged: tell<{ agree: number; why: string }>(),
  cancel: tell(),
  /** What it belongs to was refused: it is cancelled, and costs nothing unless it has said something. */
  refused: tell(),
});
// An interface, because refs of actors that know each other may name each other only lazily.
export interface GenerationRef extends Ref<typeof GenerationProtocol> {}
