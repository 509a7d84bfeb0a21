import { isTextTooDeep } from '../json-depth.ts';
import { ExactNumber, parseJson } from '../json-value.ts';

/** Reads JSON without changing the digits of its numbers. */

const LONG_NUMBER = /(?:^|[:,[])\s*-?\d(?:[\d.]{15}|[\d.]{0,14}[eE]-\d{3})/;
const ESCAPE_QUOTE_OR_NUMBER = /\\.|"|-?\d(?:[\d.]{15}|[\d.]{0,14}[eE]-\d{3})[\d.eE+-]*/g;

/** The fields of the model APIs that hold the client's own JSON. Numbers elsewhere, such as a seed, are doubles. */
export const CLIENT_JSON = /^(arguments|input|parameters|input_schema|schema|format|documents|chat_template_kwargs)$/i;

/**
 * As `parseJson`, with an `ExactNumber` for each number that a double would change.
 *
 * @param fields if given, only within the members that have such a name
 */
export function parseExactJson(text: string, fields?: RegExp): unknown {
  return withExactNumbers(parseJson(text), text, fields);
}

/** As `parseExactJson`, for a value that was already parsed from `text`. */
export function withExactNumbers(value: unknown, text: string, fields?: RegExp): unknown {
  if (value === undefined || !LONG_NUMBER.test(text) || isTextTooDeep(text)) return value;
  let isInString = false;
  const quoted = text.replaceAll(ESCAPE_QUOTE_OR_NUMBER, (part) => {
    if (part === '"') isInString = !isInString;
    return isInString || part === '"' || String(Number(part)) === part ? part : `"${part}"`;
  });
  return quoted.length === text.length ? value : merged(value, parseJson(quoted.trimStart()) ?? value, fields);
}

/** @param quoted the same value, with the text of each long number in its place */
function merged(value: unknown, quoted: unknown, fields: RegExp | undefined): unknown {
  if (typeof value === 'number' && typeof quoted === 'string' && fields === undefined) return new ExactNumber(quoted);
  if (typeof value !== 'object' || value === null) return value;
  const texts = quoted as Readonly<Record<string, unknown>>;
  if (Array.isArray(value)) return value.map((item, index) => merged(item, texts[index], fields));
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key, merged(item, texts[key], fields?.test(key) ? undefined : fields)]),
  );
}
