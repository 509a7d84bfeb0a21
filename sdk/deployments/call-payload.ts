import type { Call } from '#contract/api/deployments.ts';
import { GridError, messageOf } from '#runtime/errors.ts';

import { textAt } from '../client/problem.ts';
import { digestOf } from './exact-values.ts';
import { encodeJson, encodePreviewed } from './message-values.ts';

/** Encodes the payload of a client's call at once, because the caller may change it before a repetition. @throws GridError TOO_LARGE, BAD_REQUEST */
export function encodePayload(payload: unknown, asJson: boolean): NonNullable<Call['encoded']> {
  try {
    if (asJson) return { text: encodeJson(payload, 'payload'), asJson };
    const text = encodePreviewed(payload, 'payload');
    return { text, ...(text.startsWith('~') && { digest: digestOf(payload, 'ignored') }) };
  } catch (cause) {
    const path = textAt(cause, 'path') ?? 'payload';
    throw new GridError(cause instanceof RangeError ? 'TOO_LARGE' : 'BAD_REQUEST', messageOf(cause), { path, cause });
  }
}
