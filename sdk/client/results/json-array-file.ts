import { readChunks } from '#runtime/files/file-platform.ts';

/** JSON arrays with one element per line. Any JSON parser reads them, and this file reads them without holding them whole. Browser-safe. */

/** The file is in another layout, and too large to be parsed whole. */
export class JsonTooLarge extends Error {}

export const MAX_WHOLE_JSON_BYTES = 256 * 1024 * 1024;

/**
 * The elements of the JSON array in a file, in any layout. Any other JSON value is one element.
 *
 * @throws SyntaxError, JsonTooLarge, or an error of the file system
 */
export async function* readJsonArray(file: string): AsyncGenerator {
  const decoder = new TextDecoder();
  let text = '';
  let size = 0;
  let state: 'whole' | 'lines' | 'closed' = 'whole';
  function* elementsIn(lines: readonly string[]): Generator {
    for (const line of lines) {
      if (state === 'closed' && line !== '') throw new SyntaxError('there is text after the end of the array');
      if (line === ']') state = 'closed';
      if (state !== 'closed') yield JSON.parse(line.endsWith(',') ? line.slice(0, -1) : line);
    }
  }
  for await (const chunk of readChunks(file)) {
    const piece = decoder.decode(chunk, { stream: true });
    const hasBecomeLarge = size <= SMALL_BYTES && size + chunk.length > SMALL_BYTES;
    text += piece;
    size += chunk.length;
    if (hasBecomeLarge && text.startsWith('[\n{"')) {
      state = 'lines';
      text = text.slice(2);
    }
    if (state === 'whole' && size > MAX_WHOLE_JSON_BYTES) throw new JsonTooLarge();
    if (state === 'whole' || !piece.includes('\n')) continue;
    const lines = text.split('\n');
    text = lines.pop() ?? '';
    yield* elementsIn(lines);
  }
  if (state === 'whole') {
    const parsed: unknown = JSON.parse(text);
    return yield* Array.isArray(parsed) ? parsed : [parsed];
  }
  yield* elementsIn(text.split('\n'));
  if (state === 'lines') throw new SyntaxError('the array has no end');
}

/** A file up to this size is parsed whole. */
const SMALL_BYTES = 1024 * 1024;
