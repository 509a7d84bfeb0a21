import type { IncomingMessage } from 'node:http';

import { GridError } from '#runtime/errors.ts';

/** One part of a form. Its body must be read to its end before the next part is asked for. */
interface FormPart {
  readonly name: string;
  readonly filename: string | undefined;
  readonly body: AsyncIterable<Buffer>;
}

export const MAX_PARTS = 32;
const MAX_HEAD = 4_096;
const BOUNDARY = /boundary=(?:"([^"]{1,70})"|([^\s;]{1,70}))/i;
/** .NET's client leaves out the quotes. */
const NAME = /[;\s]name=(?:"([^"]{0,200})"|([^\s;"]{1,200}))/i;
const FILENAME = /[;\s]filename=(?:"([^"]{0,500})"|([^\s;"]{1,500}))/i;

const valueOf = (pattern: RegExp, text: string): string | undefined =>
  pattern
    .exec(text)
    ?.slice(1)
    .find((value) => value !== undefined);

/**
 * Parses a multipart/form-data body (RFC 7578) while it arrives, and holds one chunk at a time.
 *
 * @throws GridError BAD_REQUEST if it is malformed, also from the body of a part
 */
export async function* streamMultipart(chunks: AsyncIterator<Buffer> | Iterator<Buffer>, contentType: string): AsyncGenerator<FormPart> {
  const boundary = valueOf(BOUNDARY, contentType);
  if (boundary === undefined) throw malformed('it names no boundary');
  const mark = Buffer.from(`\r\n--${boundary}`);
  let held: Buffer = Buffer.alloc(0);

  /** False at the end of the body. */
  async function readMore(): Promise<boolean> {
    const next = await chunks.next();
    if (next.done !== true) held = held.length === 0 ? next.value : Buffer.concat([held, next.value]);
    return next.done !== true;
  }

  async function peek(count: number): Promise<string> {
    while (held.length < count && (await readMore()));
    return held.toString('latin1', 0, count);
  }

  async function* until(end: Buffer): AsyncGenerator<Buffer> {
    for (;;) {
      const at = held.indexOf(end);
      // The last bytes may be the start of `end`.
      const bytes = held.subarray(0, at >= 0 ? at : Math.max(0, held.length - end.length + 1));
      held = held.subarray(at >= 0 ? at + end.length : bytes.length);
      if (bytes.length > 0) yield bytes;
      if (at >= 0) return;
      if (!(await readMore())) throw malformed('a part has no end');
    }
  }

  if ((await peek(mark.length - 2)) !== `--${boundary}`) throw malformed('it does not begin with its boundary');
  held = held.subarray(mark.length - 2);
  for (let count = 0; (await peek(2)) !== '--'; count++) {
    if (count >= MAX_PARTS) throw malformed(`it has more than ${MAX_PARTS} parts`);
    if ((await peek(2)) !== '\r\n') throw malformed('a boundary does not end its line');
    const head = await readText(until(Buffer.from('\r\n\r\n')), MAX_HEAD);
    if (head === null) throw malformed('a part has no end');
    const name = valueOf(NAME, head);
    if (name === undefined) throw malformed('a part has no name');
    // Some clients write no line break of its own for an empty body.
    const end = (await peek(mark.length - 2)) === `--${boundary}` ? mark.subarray(2) : mark;
    yield { name, filename: valueOf(FILENAME, head), body: until(end) };
  }
}

/** Null as soon as it has more than `maxBytes`. */
export async function readText(body: AsyncIterable<Buffer>, maxBytes: number): Promise<string | null> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of body) {
    if (bytes.length + chunk.length > maxBytes) return null;
    bytes = Buffer.concat([bytes, chunk]);
  }
  return bytes.toString('utf8');
}

/** Unlike the request's own iterator, it leaves the connection open for a refusal. */
export async function* chunksOf(raw: IncomingMessage): AsyncGenerator<Buffer> {
  try {
    yield* raw.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>;
  } catch (cause) {
    throw new GridError('BAD_REQUEST', 'The upload was interrupted.', { cause });
  }
}

function malformed(why: string): GridError {
  return new GridError('BAD_REQUEST', `The body is not valid multipart/form-data: ${why}.`);
}
