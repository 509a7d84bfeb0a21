import { inspect } from 'node:util';

import { MAX_ERROR_LENGTH, MAX_THROWN_LENGTH } from '#contract/deployments/limits.ts';
import type { Outcome } from '#contract/deployments/turns.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import { withTemporalAdvice } from '../workers/missing-temporal.ts';
import { contentsOf, sendable } from './exact-values.ts';
import { decodeValue, encodeValue } from './message-values.ts';

/** Converts what a handler has thrown into the outcome of its turn, and that into the caller's error. */

type OutcomeOf<Type> = Extract<Outcome, { readonly type: Type }>;

/** The frames of this program would bury those of the user's module. */
const OWN_FRAME = /\n +at .*(?:\/\.corpgrid-worker\/|node:async_hooks|node:internal\/async_local_storage).*/g;

/** These errors of an ask are no decisions of an entity. */
const FAILED_ASKS = ['ACTOR_CRASHED', 'ASK_CHANGED', 'ASK_TIMEOUT', 'MAILBOX_FULL'];
const invalidAsks = new WeakSet<Refusal>();

/** A handler that does not catch such an error crashes its turn, which would otherwise commit half of its work. */
export const isFailedAsk = (error: Refusal): boolean => FAILED_ASKS.includes(error.code) || invalidAsks.has(error);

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
  const textOf = (part: unknown): string => (typeof part === 'string' ? part : inspect(part));
  const texts = Array.from(chain, (one) => {
    if (!(one instanceof Error)) return { message: inspect(one), stack: inspect(one) };
    return {
      message: textOf(one.message || ('code' in one ? one.code : one.name)),
      stack: textOf(one.stack ?? '').replaceAll(OWN_FRAME, ''),
    };
  });
  const message = texts.map((one) => one.message).reduce((all, next) => (all.includes(next) ? all : `${all}: ${next}`));
  const stack = error instanceof Error ? texts.map((one) => one.stack).join('\ncaused by ') : '';
  return { type: 'crash', message: truncated(withTemporalAdvice(message)), stack: truncated(withTemporalAdvice(stack)) };
}

/** The cause of another entity's crash is as private as that of the called one. */
function withoutCrashCauses(thrown: unknown): unknown {
  const copy = decodeValue(encodeValue(thrown, 'refusal'));
  for (const [part] of contentsOf(copy, 'refusal').repairs) if (Refusal.is(part) && part.code === 'ACTOR_CRASHED') delete part.cause;
  return copy;
}

/** Its own fields are a reply, and so must arrive exactly. @throws like `encodeValue` */
export function refusalOf(error: Refusal, audience: 'json' | 'sdk' | 'entity'): OutcomeOf<'refusal'> {
  const hasFields = audience !== 'json';
  if (hasFields) contentsOf({ ...Object.fromEntries(Object.entries(error)), cause: null }, 'refusal');
  const { code, message, path, fix, retryAfterMs = NaN } = error;
  return {
    type: 'refusal',
    code: truncated(code),
    message: truncated(message),
    ...(path !== undefined && { path: truncated(path) }),
    ...(fix !== undefined && { fix: truncated(fix) }),
    ...(Number.isFinite(retryAfterMs) && { retryAfterMs }),
    ...(hasFields && { thrown: encodeValue(audience === 'sdk' ? withoutCrashCauses(sendable(error)) : sendable(error), 'refusal') }),
  };
}

export function errorOfRefusal({ code, message, thrown = '', path, fix, retryAfterMs }: Omit<OutcomeOf<'refusal'>, 'type'>): Refusal {
  const error = decodeValue(thrown);
  if (Refusal.is(error)) return error;
  return new Refusal(code, message, { ...(path && { path }), ...(fix && { fix }), ...(retryAfterMs !== undefined && { retryAfterMs }) });
}

export function errorOfAsk(target: string, name: string, outcome: Exclude<Outcome, { readonly type: 'reply' }>): Refusal {
  if (outcome.type === 'refusal') return errorOfRefusal(outcome);
  if (outcome.type === 'invalid') {
    const error = new Refusal('BAD_REQUEST', `${target} refused the payload of '${name}': ${outcome.message}`, { path: outcome.path });
    invalidAsks.add(error);
    return error;
  }
  const cause = decodeValue(outcome.thrown ?? '') ?? new Error(outcome.message);
  return new Refusal('ACTOR_CRASHED', `${target} crashed while it handled '${name}': ${outcome.message}`, { cause });
}

/** A step whose result cannot be stored has still taken effect, so its error is stored instead. */
export function outcomeOfStep(name: string, result: unknown): OutcomeOf<'reply' | 'invalid'> {
  const root = `once(${JSON.stringify(name)})`;
  try {
    return { type: 'reply', value: encodeValue(result, root) };
  } catch (error) {
    const message = `${crashOf(error).message}. This turn does not run the step '${name}' again, unless you rename it`;
    return { type: 'invalid', message: truncated(message), path: truncated(error instanceof Error && 'path' in error ? error.path : root) };
  }
}
