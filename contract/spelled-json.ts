import { ExactNumber } from './json-value.ts';

/**
 * Parses JSON whose numbers keep their spelling: each becomes an `ExactNumber`.
 *
 * @throws SyntaxError as `JSON.parse` does; RangeError if the value is nested too deeply for a recursive reader
 */
export function parseSpelled(text: string): unknown {
  return JSON.parse(text, (_name, value: unknown, context?: { source: string }) =>
    typeof value === 'number' ? new ExactNumber(context?.source ?? String(value)) : value,
  );
}

/** A string as it is, and any other part of a parsed value as JSON. */
export function spelledText(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value);
}
