import { isRecord } from '#contract/json-value.ts';

/** The fields in which the APIs put text for the model. Others hold ids, states and encoded data. */
const TEXT_FIELDS = ['title', 'text', 'message', 'summary', 'content', 'input', 'output', 'stdout', 'stderr'];
const MAX_DEPTH = 8;

/** The texts in an item or a block of a type that the grid does not know. */
export function textsIn(value: unknown, depth = 0): string[] {
  if (typeof value === 'string') return value === '' ? [] : [value.toWellFormed()];
  if (depth === MAX_DEPTH) return [];
  const members: unknown[] = Array.isArray(value) ? value : isRecord(value) ? TEXT_FIELDS.map((name) => value[name]) : [];
  return members.flatMap((member) => textsIn(member, depth + 1));
}
