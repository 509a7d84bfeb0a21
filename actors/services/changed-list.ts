import type { z } from 'zod';

import { explainIssues } from '#contract/explain.ts';
import { listAfter, type ListChange } from '#contract/list-change.ts';
import { GridError } from '#runtime/errors.ts';
import { keepRestriction } from '#store/pools.ts';

/** The list after a change. @throws GridError BAD_REQUEST if added items make it longer than its schema allows; CONFLICT */
export function changedList(
  path: string,
  schema: z.ZodType,
  before: readonly string[] | undefined,
  change: ListChange | undefined,
): string[] {
  const list = listAfter(before, change);
  const error = change && schema.safeParse(list).error;
  if (error) throw new GridError('BAD_REQUEST', `${path}: ${explainIssues(error).message}`, { path });
  if (path === 'pools' || path === 'sites') keepRestriction(path, list, change);
  return list;
}
