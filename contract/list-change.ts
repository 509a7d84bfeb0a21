import { z } from 'zod';

/** A list that replaces the stored one, or items to add and to remove. Those leave the items that someone else has changed meanwhile. */
export type ListChange = readonly string[] | { readonly add: readonly string[]; readonly remove: readonly string[] };

export function listChange<List extends z.ZodType>(list: List) {
  return z.union([list, z.strictObject({ add: list, remove: list })], {
    error: 'expected a list, or an object with the lists add and remove',
  });
}

export function isListEdit(value: unknown): value is Exclude<ListChange, readonly string[]> {
  return typeof value === 'object' && value !== null && 'add' in value && 'remove' in value;
}

export function listAfter(before: readonly string[] = [], change: ListChange = before): string[] {
  return [...new Set(isListEdit(change) ? [...before.filter((item) => !change.remove.includes(item)), ...change.add] : change)];
}
