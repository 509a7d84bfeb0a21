import { parse } from 'csv-parse/sync';

import { parseJson } from '#contract/json-value.ts';
import { layoutOf } from '#sdk/client/pack/csv-layout.ts';

import { imageTypeOf } from './image-type.ts';

/** How an output is shown. Only raster images are rendered; HTML and SVG are shown as their source. */
export type Preview =
  | { readonly kind: 'image'; readonly type: string }
  | { readonly kind: 'table'; readonly rows: readonly (readonly string[])[]; readonly isCut: boolean }
  | { readonly kind: 'text'; readonly text: string; readonly isCut: boolean }
  | { readonly kind: 'binary' };

export const MAX_TEXT_BYTES = 128 * 1024;
const MAX_ROWS = 100;
const MAX_COLUMNS = 50;
const MAX_INDENT = 40;

/** Indents JSON without changing its numbers, which `JSON.stringify` would round. Null if the text is not a JSON object or array. */
function indentedJson(text: string): string | null {
  if (typeof parseJson(text) !== 'object') return null;
  let depth = 0;
  const lineBreak = (change: number): string => `\n${'  '.repeat(Math.min(MAX_INDENT, (depth += change)))}`;
  return text.replaceAll(/"(?:[^"\\]|\\.)*"|\[\s*\]|\{\s*\}|[[\]{},:]|\s+/g, (token) => {
    if (token === '[' || token === '{') return token + lineBreak(1);
    if (token === ']' || token === '}') return lineBreak(-1) + token;
    if (token === ',') return token + lineBreak(0);
    return token === ':' ? ': ' : token.trim();
  });
}

/** A standard output has no name, and counts as a table only if all its rows have the same several columns. */
function tableOf(name: string | null, text: string): string[][] | null {
  if (name !== null && !/\.[ct]sv$/i.test(name)) return null;
  const layout = layoutOf(text.split(/\r?\n/, MAX_ROWS), []);
  if (layout === null || (name === null && /^\s*[[{<]/.test(text))) return null;
  try {
    const rows = parse(text, { delimiter: layout.delimiter, relax_column_count: name !== null, skip_empty_lines: true, to: MAX_ROWS + 2 });
    return name === null && (rows.length < 3 || (rows[0]?.length ?? 0) < 2) ? null : rows;
  } catch {
    return null;
  }
}

/** `bytes` are the first bytes of a file of `size` bytes. `name` is null for a standard output. */
export function previewOf(name: string | null, bytes: Uint8Array, size: number): Preview {
  const type = imageTypeOf(bytes);
  if (type !== undefined) return bytes.length === size ? { kind: 'image', type } : { kind: 'binary' };
  const head = bytes.subarray(0, MAX_TEXT_BYTES);
  if (head.includes(0)) return { kind: 'binary' };
  const isCut = head.length < size;
  const text = new TextDecoder().decode(head, { stream: isCut });
  const json = isCut ? null : indentedJson(text);
  if (json !== null) return { kind: 'text', text: json, isCut };
  const rows = tableOf(name, isCut ? text.slice(0, text.lastIndexOf('\n') + 1) : text);
  if (rows === null) return { kind: 'text', text, isCut };
  const hasMore = rows.length > MAX_ROWS + 1 || rows.some((row) => row.length > MAX_COLUMNS);
  return { kind: 'table', rows: rows.slice(0, MAX_ROWS + 1).map((row) => row.slice(0, MAX_COLUMNS)), isCut: isCut || hasMore };
}
