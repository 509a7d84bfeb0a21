import type { z } from 'zod';

import { BadChatRequest } from './bad-request.ts';

/** Turns a schema's issues into an error that names the field and the fault. */

type Issue = z.core.$ZodIssue;
type Path = readonly PropertyKey[];

/** Fields for which OpenAI has values that this grid does not serve. */
const NOT_SERVED = new Set(['modalities', 'reasoning_effort', 'service_tier', 'background', 'reasoning']);

/** A path such as `messages[0].content`. Keys that the client chose are truncated. */
export function paramOf(path: Path): string {
  return path
    .map((part, index) => (typeof part === 'number' ? `[${part}]` : `${index === 0 ? '' : '.'}${String(part).slice(0, 100)}`))
    .join('');
}

function valueAt(body: unknown, path: Path): unknown {
  return path.reduce<unknown>(
    (value, part) => (typeof value === 'object' && value !== null ? (value as Record<PropertyKey, unknown>)[part] : undefined),
    body,
  );
}

/**
 * Picks the intended branch of a union: one whose types fit the value, if any, and then the one that matched furthest. So a list with too
 * many strings is reported as too long, not as being neither a string nor a list of numbers.
 */
function innermost(issue: Issue): Issue {
  if (issue.code !== 'invalid_union' || issue.errors.length === 0) return issue;
  const fitting = issue.errors.filter((issues) => issues.every(({ code }) => code !== 'invalid_type'));
  const branches = (fitting.length > 0 ? fitting : issue.errors)
    .flatMap((issues) => issues.slice(0, 1))
    .map((inner) => innermost({ ...inner, path: [...issue.path, ...inner.path] }));
  const deepest = branches.toSorted((a, b) => b.path.length - a.path.length)[0];
  return deepest === undefined || (fitting.length === 0 && deepest.path.length === issue.path.length) ? issue : deepest;
}

/** Formats an enum's values for a sentence. */
function choices(values: readonly unknown[]): string {
  return values.map((value) => JSON.stringify(value)).join(', ');
}

function describe(issue: Issue): string {
  if (issue.code === 'invalid_type') return `expected ${issue.expected}`;
  if (issue.code === 'invalid_value') return `supported: ${choices(issue.values)}`;
  if (issue.code === 'invalid_union') {
    const kinds = 'options' in issue ? issue.options : undefined;
    return kinds === undefined ? 'expected a string or a list' : `supported: ${choices(kinds.filter((kind) => kind != null))}`;
  }
  if (issue.code === 'too_big') return `expected at most ${amount(issue.maximum, issue.origin)}`;
  if (issue.code === 'too_small') return `expected at least ${amount(issue.minimum, issue.origin)}`;
  return issue.message;
}

function amount(bound: number | bigint, of: string): string {
  const unit = { array: 'item', string: 'character' }[of];
  return unit === undefined ? String(bound) : `${bound.toLocaleString('en')} ${unit}${Number(bound) === 1 ? '' : 's'}`;
}

/**
 * @param body the request, to distinguish a missing field from an invalid one
 * @param issues what the schema found; the first decides
 */
export function badChatRequest(body: unknown, issues: readonly Issue[]): BadChatRequest {
  if (typeof body !== 'object' || body === null || Array.isArray(body)) {
    return new BadChatRequest('invalid_type', '', 'The body of the request must be a JSON object.');
  }
  const issue = innermost(issues[0] as Issue); // a failed parse has at least one
  const param = paramOf(issue.path);
  const value = valueAt(body, issue.path);
  if (value === undefined) return new BadChatRequest('missing_required_parameter', param, `Missing required parameter: '${param}'.`);
  const name = String(issue.path.at(-1));
  if (NOT_SERVED.has(name))
    return new BadChatRequest(
      'unsupported_value',
      param,
      `Unsupported value: '${param}' is not supported by this grid yet with that value; ${describe(issue)}.`,
    );
  const code = issue.code === 'invalid_type' ? 'invalid_type' : 'invalid_value';
  return new BadChatRequest(code, param, `Invalid ${code === 'invalid_type' ? 'type' : 'value'} for '${param}': ${describe(issue)}.`);
}
