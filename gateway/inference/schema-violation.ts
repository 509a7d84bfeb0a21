import { createContext, Script } from 'node:vm';

import { type Schema, validate } from '@cfworker/json-schema';

import { formatPattern } from '#contract/inference/grammar/formats.ts';
import { parseJson } from '#contract/json-value.ts';
import { ifPossible } from '#runtime/errors.ts';

/** A client's pattern or references can make a check take for ever. */
const TIMEOUT_MS = 500;
/** Only a script can have a time limit. */
const CALL = new Script('check()');
const context = createContext();

/** Says how a text violates a schema, such as `'maximum' at #/score`. Undefined if it does not. */
export function schemaViolation(json: string, schemaJson: string): string | undefined {
  const value = parseJson(json);
  if (value === undefined) return 'it is not JSON';
  try {
    context['check'] = () => violationOf(value, schemaJson);
    return CALL.runInContext(context, { timeout: TIMEOUT_MS }) as string | undefined;
  } catch {
    return 'the schema is invalid, or too complex to be checked';
  } finally {
    context['check'] = undefined;
  }
}

function violationOf(value: unknown, schemaJson: string): string | undefined {
  const schema = withoutIgnored(JSON.parse(schemaJson)) as Schema;
  // The two drafts write tuples differently.
  const defaultDraft = schemaJson.includes('"prefixItems"') ? '2020-12' : '2019-09';
  const { errors } = validate(value, schema, { defaultDraft, regExp });
  const error = errors.findLast(({ keyword }) => keyword !== 'false') ?? errors[0];
  return error && `'${error.keyword}' at ${error.instanceLocation}`;
}

/** Keywords whose values are data, and those whose values map any names to schemas. */
const DATA = new Set(['const', 'enum', 'dependentRequired']);
const NAMED = new Set(['properties', 'patternProperties', 'dependentSchemas', '$defs', 'definitions']);

function withoutIgnored(schema: unknown, hasNames = false): unknown {
  if (typeof schema !== 'object' || schema === null) return schema;
  if (Array.isArray(schema)) return schema.map((each) => withoutIgnored(each));
  const kept = Object.entries(schema).filter(([key, given]) => hasNames || !isIgnored(key, given));
  return Object.fromEntries(
    kept.map(([key, given]) => [key, !hasNames && DATA.has(key) ? given : withoutIgnored(given, !hasNames && NAMED.has(key))]),
  );
}

/** The grammar accepts what a validator does not: any mix of drafts, nulls, repeated ids, references to other documents, and other formats. */
function isIgnored(keyword: string, given: unknown): boolean {
  if (given === null) return keyword !== 'const';
  if (keyword === 'format') return formatPattern(given) === undefined;
  if (typeof given === 'boolean') return ['required', 'exclusiveMinimum', 'exclusiveMaximum'].includes(keyword);
  return typeof given === 'string' && (keyword === '$schema' || keyword === '$id' || (keyword === '$ref' && !/^#(\/|$)/.test(given)));
}

/** Many patterns are valid only without the Unicode flag. One that is invalid either way is not enforced. */
function regExp(pattern: string): RegExp {
  return ifPossible(() => new RegExp(pattern, 'u')) ?? ifPossible(() => new RegExp(pattern)) ?? /(?:)/;
}
