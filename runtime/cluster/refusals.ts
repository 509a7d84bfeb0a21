import { Refusal } from '#runtime/actor/errors.ts';

import { MAX_TEXT_LENGTH, type NodeMessage } from './node-message.ts';

export type RefusalMessage = Extract<NodeMessage, { type: 'refusal' }>;

/** Converts the error of an ask for the caller on another node. An unexpected error reveals no internals. */
export function refusalOf(question: number, error: unknown, message?: string): RefusalMessage {
  if (!Refusal.is(error)) {
    return { type: 'refusal', question, code: 'ACTOR_CLOSED', message: message ?? 'the actor could not answer' };
  }
  const { path, fix } = error;
  return {
    type: 'refusal',
    question,
    code: error.code,
    message: error.message.slice(0, MAX_TEXT_LENGTH),
    ...(path === undefined ? {} : { path }),
    ...(fix === undefined ? {} : { fix: fix.slice(0, MAX_TEXT_LENGTH) }),
  };
}

export function errorOf({ code, message, path, fix }: RefusalMessage): Refusal {
  return new Refusal(code, message, { ...(path === undefined ? {} : { path }), ...(fix === undefined ? {} : { fix }) });
}
