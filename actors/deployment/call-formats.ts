import type { Call, CallOutcomes } from '#contract/api/deployments.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { INEXACT_NUMBER, inexactNumberIn } from '#contract/deployments/inexact-number.ts';
import { MAX_VALUE_BYTES } from '#contract/deployments/limits.ts';
import type { Outcome } from '#contract/deployments/turns.ts';
import { ExactNumber, parseJson } from '#contract/json-value.ts';
import { GridError } from '#runtime/errors.ts';
import { canonicalJson } from '#runtime/identity/canonical.ts';
import type { EntityName } from '#store/deployments.ts';

import { checkClone, jsonOf } from './clone-json.ts';
import type { CallResult, ClientCall } from './deployment.protocol.ts';
import { nameOf } from './mailboxes.ts';

/** Converts the calls of the API, which have JSON or the SDK's encoded values, and their results. */

const keepingNegativeZero = (_key: string, part: unknown): unknown => (Object.is(part, -0) ? new ExactNumber('-0').toJSON() : part);

/** @throws GridError BAD_REQUEST, TOO_LARGE */
export function clientCallOf({ message, payload, encoded, key, force }: Call): ClientCall {
  if (encoded !== undefined && payload !== undefined)
    throw new GridError('BAD_REQUEST', 'cannot be combined with `payload`', { path: 'encoded' });
  const inexact = inexactNumberIn(payload);
  if (inexact !== undefined) throw new GridError('BAD_REQUEST', inexact, INEXACT_NUMBER);
  const text = encoded?.text ?? (payload === undefined ? '' : JSON.stringify(payload, keepingNegativeZero));
  if (Buffer.byteLength(text) > MAX_VALUE_BYTES) {
    const limit = `a payload may have at most ${sizeText(MAX_VALUE_BYTES)} of JSON`;
    throw new GridError('TOO_LARGE', limit, { path: 'payload', fix: 'send it in parts' });
  }
  return {
    message,
    payload: text,
    key: key ?? null,
    ...(force && { isForced: force }),
    ...(encoded && !encoded.asJson && { isExact: true, payloadDigest: encoded.digest }),
  };
}

/** Why no worker may decode this payload of a client; null if one may. */
export function defectOfPayload(text: string): Outcome | null {
  try {
    if (text.startsWith('~')) checkClone(text, 'payload');
    else if (text !== '' && parseJson(text) === undefined) return { type: 'invalid', message: 'is damaged', path: 'payload' };
    return null;
  } catch (error) {
    if (!(error instanceof GridError)) throw error;
    return { type: 'invalid', message: error.message, path: error.path ?? 'payload' };
  }
}

/** The same text for JSON payloads that differ only in the order of their keys. */
export function withSortedKeys(text: string): string {
  try {
    return text.includes('{') ? canonicalJson(JSON.parse(text)) : text;
  } catch {
    return text;
  }
}

/** @throws GridError CONFLICT if the SDK has made the call before, and JSON cannot hold its reply */
export function outcomeOf(entity: EntityName, { message, encoded, key }: Call, result: CallResult): CallOutcomes['outcomes'][number] {
  if (result.type === 'reply') {
    const text = encoded && !encoded.asJson ? result.value : jsonOf(result.value, 'reply');
    const reply = encoded ? { encoded: text } : text !== '' && { reply: JSON.parse(text) as unknown };
    return { ...reply, ...(result.parts && { parts: result.parts }) };
  }
  if (result.type === 'rejected') return { error: { code: result.code, message: result.message } };
  if (result.type === 'invalid') return { error: { code: 'BAD_REQUEST', message: result.message, path: result.path } };
  if (result.type === 'crash') {
    const fix = result.isResumable &&
      key !== undefined && { fix: `to continue from its asks and steps, repeat it with the idempotency key ${key}` };
    return {
      error: { code: 'ENTITY_CRASHED', message: `${nameOf(entity)} crashed while it handled '${message}': ${result.message}`, ...fix },
    };
  }
  const { type: _type, code, thrown, ...details } = result;
  return { error: { code: 'ENTITY_REFUSED', ...details, refusal: code, ...(encoded && thrown !== undefined && { thrown }) } };
}
