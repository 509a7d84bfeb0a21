import type { Context } from '#runtime/actor/actor.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';

/**
 * Replies to an ask when `work` settles. The actor handles other messages meanwhile, because the work may wait for a frozen coordinator.
 */
export function answerWhenDone<T, R>(
  context: Pick<Context<Protocol>, 'answerLater' | 'pipe'>,
  work: Promise<T>,
  answer: (value: T) => R,
): R {
  return context.answerLater<R>((reply) =>
    context.pipe(work, (result) => (result.ok ? reply.resolve(answer(result.value)) : reply.reject(result.error))),
  );
}
