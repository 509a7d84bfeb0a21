import { z } from 'zod';

/** A list that replaces the stored one, or items to add and to remove. Those leave the items that someone else has changed meanwhile. */
export type ListChange =
  | readonly string[]
  | { readonly add: readonly string[]; readonly remove: readonly string[]; readonly mayEmpty?: boolean | undefined };

export const EXPECTED_CHANGE = 'expected a list, or an object with the lists add and remove';

export function listChange<List extends z.ZodType>(list: List) {
  const mayEmpty = z.boolean().optional().describe('allow the removal of the last pool or site, which lifts the restriction');
  return z.union([list, z.strictObject({ add: list, remove: list, mayEmpty })], EXPECTED_CHANGE);
}

export function isListEdit(value: unknown): value is Exclude<ListChange, readonly string[]> {
  return typeof value === 'object' && value !== null && 'add' in value && 'remove' in value;
}

export function listAfter(before: readonly string[] = [], change: ListChange = before): string[] {
  return [...new Set(isListEdit(change) ? [...before.filter((item) => !change.remove.includes(item)), ...change.add] : change)];
}
