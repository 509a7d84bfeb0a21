import { isInScope } from '../api/access.ts';

/** The words with which a text that explains why work waits must name a model, so that `hideModels` finds the name. */
export const mentionOf = (model: string): string => `the model “${model}”`;

/**
 * Removes the names of models that an API key may not use (`scopes` lists those that it may) from the reasons in a response, or from one
 * reason.
 */
export function hideModels<T>(value: T, scopes: readonly string[] | undefined, field = 'reason'): T {
  if (scopes === undefined) return value;
  if (typeof value === 'string' && (field === 'reason' || field === 'text'))
    return value.replaceAll(/the model “(.{1,120}?)”/g, (all, name: string) => (isInScope(scopes, name) ? all : 'another model')) as T;
  if (Array.isArray(value)) return value.map((item: unknown) => hideModels(item, scopes, '')) as T;
  if (value == null || Object.getPrototypeOf(value) !== Object.prototype) return value;
  // Only an object that explains why work waits has `text` beside a reason. Any other `text` is a user's, and stays unchanged.
  const isWait = Object.hasOwn(value, 'reason') || Object.hasOwn(value, 'reasons');
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, hideModels(item, scopes, isWait ? key : '')])) as T;
}
