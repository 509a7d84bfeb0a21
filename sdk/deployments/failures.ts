import { inspect } from 'node:util';

import { MAX_ERROR_LENGTH, MAX_THROWN_LENGTH } from '#contract/deployments/limits.ts';
import type { Outcome } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import { sendable } from './exact-values.ts';
import { decodeValue, encodeValue } from './message-values.ts';

/** Converts what a handler has thrown into the outcome of its turn, and that into the caller's error. */

type OutcomeOf<Type> = Extract<Outcome, { readonly type: Type }>;

/** The frames of this program would bury those of the user's module. */
const OWN_FRAME = /\n +at .*(?:\/\.corpgrid-worker\/|node:async_hooks|node:internal\/async_local_storage).*/g;

export const truncated = (text: unknown): string => String(text).slice(0, MAX_ERROR_LENGTH);

/** The error with its fields and causes, unless that is too large. */
export function thrownOf(error: unknown): { readonly thrown?: string } {
  try {
    const thrown = encodeValue(sendable(error), 'error');
    return thrown.length <= MAX_THROWN_LENGTH ? { thrown } : {};
  } catch {
    return {};
  }
}

/** The message and the stack name every cause, because that of a failed `fetch` has the reason. */
export function crashOf(error: unknown): OutcomeOf<'crash'> {
  const chain = new Set([error]);
  for (const one of chain) if (one instanceof Error && one.cause !== undefined) chain.add(one.cause);
  const texts = Array.from(chain, (one) => {
    if (!(one instanceof Error)) return { message: inspect(one), stack: inspect(one) };
    return { message: one.message || String('code' in one ? one.code : one.name), stack: (one.stack ?? '').replaceAll(OWN_FRAME, '') };
  });
  const message = texts.map((one) => one.message).reduce((all, next) => (all.includes(next) ? all : `${all}: ${next}`));
  const stack = error instanceof Error ? texts.map((one) => one.stack).join('\ncaused by ') : '';
  return { type: 'crash', message: truncated(message), stack: truncated(stack) };
}

export function refusalOf(error: Refusal): OutcomeOf<'refusal'> {
  const { code, message, path, fix, retryAfterMs = NaN } = error;
  return {
    type: 'refusal',
    code: truncated(code),
    message: truncated(message),
    ...(path !== undefined && { path: truncated(path) }),
    ...(fix !== undefined && { fix: truncated(fix) }),
    ...(Number.isFinite(retryAfterMs) && { retryAfterMs }),
  };
}

export function errorOfRefusal({ code, message, thrown = '', path, fix, retryAfterMs }: Omit<OutcomeOf<'refusal'>, 'type'>): Refusal {
  const error = decodeValue(thrown);
  if (Refusal.is(error)) return error;
  return new Refusal(code, message, { ...(path && { path }), ...(fix && { fix }), ...(retryAfterMs !== undefined && { retryAfterMs }) });
}
