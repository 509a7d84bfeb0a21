import type { z } from 'zod';

import { unsupportedParameter } from './bad-request.ts';
import { givenFields } from './given-fields.ts';
import { badChatRequest, paramOf } from './schema-errors.ts';
import { unknownFieldFilter } from './unknown-fields.ts';

/** This is more than the response header can list. A request can have millions of unknown fields. */
const MAX_REPORTED_FIELDS = 500;

export interface ParsedBody<T> {
  readonly data: T;
  /** Paths without indices, such as `messages[].id`. The endpoint adds the known fields that have no effect in this request. */
  readonly ignored: string[];
}

/** Null, false, and empty strings, lists and objects ask for nothing. */
function isEmpty(value: unknown): boolean {
  return typeof value === 'object' && value !== null ? Object.keys(value).length === 0 : !value;
}

/**
 * Creates the parser of a request body. It ignores and reports the fields that the schema lacks.
 *
 * @param refused the paths of those that cannot be ignored, each with what to do instead
 * @returns a parser that throws BadChatRequest, naming the first field that is invalid or refused
 */
export function lenientParser<S extends z.ZodObject<z.core.$ZodLooseShape, z.core.$strict>>(
  schema: S,
  refused: ReadonlyMap<string, string> = new Map(),
): (body: unknown) => ParsedBody<z.output<S>> {
  const withoutUnknown = unknownFieldFilter(schema);
  const parse = givenFields(schema);
  return (body) => {
    const ignored = new Set<string>();
    const known = withoutUnknown(body, (path, value) => {
      if (value === null || value === undefined) return;
      const name = path.map((part, depth) => (typeof part === 'number' ? '[]' : depth === 0 ? part : `.${part}`)).join('');
      const advice = refused.get(name);
      if (advice !== undefined && !isEmpty(value)) throw unsupportedParameter(paramOf(path), advice);
      if (ignored.size < MAX_REPORTED_FIELDS) ignored.add(name);
    });
    const parsed = parse(known);
    if (!parsed.success) throw badChatRequest(known, parsed.error.issues);
    return { data: parsed.data, ignored: [...ignored] };
  };
}
