/**
 * JSON whose numbers keep their spelling, also under Node 20, which lacks `JSON.rawJSON`. Every number and string value becomes a string
 * whose first letter says which it was, so read values only through `spelledText`. Names of fields stay as they are.
 */

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"(\s*:)?|-?\d[\d.eE+-]*/g;

function replaceValues(json: string, replace: (token: string) => string): string {
  return json.replaceAll(TOKEN, (token, colon?: string) => (colon === undefined ? replace(token) : token));
}

/** @throws SyntaxError as `JSON.parse` does; RangeError if the value is nested too deeply for a recursive reader */
export function parseSpelled(text: string): unknown {
  JSON.parse(text, (_name, value: unknown) => value);
  return JSON.parse(replaceValues(text, (token) => (token.startsWith('"') ? `"s${token.slice(1)}` : `"n${token}"`)));
}

/** A string as it is, and any other part of a parsed value as JSON. */
export function spelledText(value: unknown): string {
  if (typeof value === 'string') return value.slice(1);
  return replaceValues(JSON.stringify(value), (token) => (token[1] === 's' ? `"${token.slice(2)}` : token.slice(2, -1)));
}
