import { open } from 'node:fs/promises';

/** JSON arrays with one element per line. Any JSON parser reads them, and this file reads and writes them without holding them whole. */

export function* jsonArrayLines(elements: Iterable<unknown>): Generator<string> {
  let before = '[\n';
  for (const element of elements) {
    yield before + JSON.stringify(element);
    before = ',\n';
  }
  yield before === '[\n' ? '[]\n' : '\n]\n';
}

/** The file is in another layout, and too large to be parsed whole. */
export class JsonTooLarge extends Error {}

export const MAX_WHOLE_JSON_BYTES = 256 * 1024 * 1024;

/**
 * The elements of the JSON array in a file, in any layout. Any other JSON value is one element.
 *
 * @throws SyntaxError, JsonTooLarge, or an error of the file system
 */
export async function* readJsonArray(file: string): AsyncGenerator {
  const handle = await open(file);
  try {
    const stats = await handle.stat();
    if (stats.size <= SMALL_BYTES || !(await startsLineLayout(handle))) {
      if (stats.size > MAX_WHOLE_JSON_BYTES) throw new JsonTooLarge();
      const parsed: unknown = JSON.parse(await handle.readFile('utf8'));
      return yield* Array.isArray(parsed) ? parsed : [parsed];
    }
    let isClosed = false;
    for await (const line of linesOf(handle.createReadStream({ start: 2, encoding: 'utf8', autoClose: false }))) {
      if (isClosed && line !== '') throw new SyntaxError('there is text after the end of the array');
      isClosed ||= line === ']';
      if (!isClosed) yield JSON.parse(line.endsWith(',') ? line.slice(0, -1) : line);
    }
    if (!isClosed) throw new SyntaxError('the array has no end');
  } finally {
    await handle.close();
  }
}

/** Splits at line feeds only. `node:readline` also splits at U+2028 and U+2029, which JSON leaves unescaped in strings. */
async function* linesOf(chunks: AsyncIterable<string>): AsyncGenerator<string> {
  let unfinished = '';
  for await (const chunk of chunks) {
    const [first = '', ...others] = chunk.split('\n');
    const lines = [unfinished + first, ...others];
    unfinished = lines.pop() ?? '';
    yield* lines;
  }
  yield unfinished;
}

/** A file up to this size is parsed whole. That includes a pipe, which has the size 0 and cannot be read twice. */
const SMALL_BYTES = 1024 * 1024;

async function startsLineLayout(handle: Awaited<ReturnType<typeof open>>): Promise<boolean> {
  const { buffer } = await handle.read(Buffer.alloc(4), { position: 0 });
  return buffer.toString('latin1') === '[\n{"';
}
