import type { z } from 'zod';

import { explainIssues } from '#contract/explain.ts';
import { isListEdit, listAfter, type ListChange } from '#contract/list-change.ts';
import { GridError } from '#runtime/errors.ts';

/** The checks of edits and creations. They run in the transaction that writes, so two simultaneous requests cannot both pass them. */

/** @throws GridError BAD_REQUEST if added items make the list longer than its schema allows; CONFLICT */
export function changedList(path: string, schema: z.ZodType, before: readonly string[] = [], change?: ListChange): string[] {
  const list = listAfter(before, change);
  if (!isListEdit(change)) return list;
  const { error } = schema.safeParse(list);
  if (error) throw new GridError('BAD_REQUEST', `${path}: ${explainIssues(error).message}`, { path });
  // An empty list of pools or sites restricts nothing, and two removals must not add up to that.
  if (list.length > 0 || before.length === 0 || change.mayEmpty === true || (path !== 'pools' && path !== 'sites')) return list;
  const fix = 'look at the present list. To lift the restriction, empty the whole list';
  throw new GridError('CONFLICT', `this removes the last of the ${path}, which would lift the restriction`, { path, fix });
}

/** The refusal of a request with `create`. `what` is like `tenant lab`. */
export function nameInUse(what: string): GridError {
  return new GridError('CONFLICT', `the ${what} exists already`, { path: 'name', fix: 'choose another name, or change the existing one' });
}
