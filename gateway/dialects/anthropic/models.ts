import { z } from 'zod';

import { knownContext } from '#actors/model-pool/found-models.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { parse } from '#gateway/http/requests.ts';
import { GridError } from '#runtime/errors.ts';

/** Anthropic's form of `GET /v1/models`. */

export const PageQuery = z.object({
  limit: z.coerce.number().int().min(1).max(1_000).default(20),
  after_id: z.string().optional(),
  before_id: z.string().optional(),
});

type Model = Pick<FoundModel, 'model' | 'createdAt' | 'isContextAssumed'>;

/** @param name the model's own, or an alias */
export function modelInfo(name: string, found: Model): { readonly id: string; readonly [field: string]: unknown } {
  const contextSize = knownContext(found) ?? null;
  return {
    type: 'model',
    id: name,
    display_name: name,
    created_at: new Date(found.createdAt).toISOString(),
    // Prompt and reply share the context.
    max_input_tokens: contextSize,
    max_tokens: contextSize,
    lifecycle: 'active',
    capabilities: null,
    line: null,
    deprecated_at: null,
    retires_at: null,
  };
}

/**
 * One page of the models, newest first.
 *
 * @throws GridError BAD_REQUEST for an invalid limit or cursor
 */
export function modelPage(models: readonly (readonly [name: string, found: Model])[], query: unknown): object {
  const { limit, after_id: after, before_id: before } = parse(PageQuery, query);
  const all = models.toSorted(([, a], [, b]) => b.createdAt - a.createdAt).map(([name, found]) => modelInfo(name, found));
  const indexOf = (cursor: string, path: string): number => {
    const index = all.findIndex(({ id }) => id === cursor);
    if (index < 0) throw new GridError('BAD_REQUEST', `'${path}' is not the id of a model.`, { path, fix: 'List from the start.' });
    return index;
  };
  const range = all.slice(
    after === undefined ? 0 : indexOf(after, 'after_id') + 1,
    before === undefined ? all.length : indexOf(before, 'before_id'),
  );
  const data = before === undefined ? range.slice(0, limit) : range.slice(-limit);
  return { data, has_more: range.length > limit, first_id: data[0]?.id ?? null, last_id: data.at(-1)?.id ?? null };
}
