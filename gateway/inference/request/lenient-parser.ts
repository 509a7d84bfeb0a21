import type { z } from 'zod';

import { givenFields } from './given-fields.ts';
import { checkUnapplied, type RefusedFields } from './refused-fields.ts';
import { badChatRequest, paramOf } from './schema-errors.ts';
import { unknownFieldFilter } from './unknown-fields.ts';

/** This is more than the response header can list. A request can have millions of unknown fields. */
const MAX_REPORTED_FIELDS = 500;

export interface ParsedBody<T> {
  readonly data: T;
  /** Paths without indices, such as `messages[].id`. The endpoint adds the known fields that have no effect in this request. */
  readonly ignored: string[];
}

/**
 * Creates the parser of a request body. It ignores and reports the fields that the schema lacks.
 *
 * @param refused those that would change the answer
 * @returns a parser that throws BadChatRequest, naming the first field that is invalid or refused
 */
export function lenientParser<S extends z.ZodObject<z.core.$ZodLooseShape, z.core.$strict>>(
  schema: S,
  refused: RefusedFields = {},
): (body: unknown) => ParsedBody<z.output<S>> {
  const withoutUnknown = unknownFieldFilter(schema);
  const parse = givenFields(schema);
  return (body) => {
    const ignored = new Set<string>();
    const known = withoutUnknown(body, (path, value) => {
      if (value === null || value === undefined) return;
      const name = path.map((part, depth) => (typeof part === 'number' ? '[]' : depth === 0 ? part : `.${part}`)).join('');
      if (Object.hasOwn(refused, name)) checkUnapplied(refused, name, value, paramOf(path));
      if (ignored.size < MAX_REPORTED_FIELDS) ignored.add(name);
    });
    const parsed = parse(known);
    if (!parsed.success) throw badChatRequest(known, parsed.error.issues);
    return { data: parsed.data, ignored: [...ignored] };
  };
}
