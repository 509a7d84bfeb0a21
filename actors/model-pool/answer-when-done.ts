import type { Context } from '#runtime/actor/actor.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';

/**
 * Answers an ask once its work is done, out of what that brought. Other messages are handled meanwhile: the work may wait for a coordinator
 * that froze.
 */
export function answerWhenDone<T, R>(
  context: Pick<Context<Protocol>, 'answerLater' | 'pipe'>,
  work: Promise<T>,
  answer: (brought: T) => R,
): R {
  return context.answerLater<R>((reply) =>
    context.pipe(work, (result) => (result.ok ? reply.resolve(answer(result.value)) : reply.reject(result.error))),
  );
}
