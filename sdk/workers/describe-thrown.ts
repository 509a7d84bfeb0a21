import { sendable } from '../deployments/exact-values.ts';
import { withTemporalAdvice } from './missing-temporal.ts';
import type { Thrown } from './values.ts';

const MAX_CAUSES = 8;

/** What a function has thrown, with a description in place of each part that cannot be sent exactly. */
export function describeThrown(thrown: unknown, depth = 0): Thrown {
  if (!(thrown instanceof Error)) return { value: sendable(thrown) };
  const [name = '', message = '', stack = ''] = [thrown.name, thrown.message, thrown.stack ?? ''].map(String).map(withTemporalAdvice);
  const properties = Object.entries(thrown).flatMap(([key, value]) => (key === 'cause' ? [] : [[key, sendable(value)] as const]));
  const cause = depth < MAX_CAUSES ? thrown.cause : 'further causes are left out';
  return { name, message, stack, properties, ...(thrown.cause !== undefined && { cause: describeThrown(cause, depth + 1) }) };
}
