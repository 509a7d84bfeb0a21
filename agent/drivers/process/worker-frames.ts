import { FromWorker, MAX_WORKER_HEADER_BYTES } from '#contract/jobs/worker.ts';

/** The framing of the messages between the agent and a persistent worker (docs/reference/workers.md). */

const SIZES_BYTES = 8;

export class WorkerProtocolError extends Error {}

/** A message without its body. */
export function encodeHead(header: object, bodySize: number): Buffer {
  const head = Buffer.from(`00000000${JSON.stringify(header)}`);
  head.writeUInt32LE(head.length - SIZES_BYTES, 0);
  head.writeUInt32LE(bodySize, 4);
  return head;
}

/** A message is a `head`, any number of `body` parts, and an `end`. */
export type FramePart =
  | { readonly part: 'head'; readonly header: FromWorker; readonly bodySize: number }
  | { readonly part: 'body'; readonly bytes: Buffer }
  | { readonly part: 'end'; readonly header: FromWorker };

/** Splits a worker's bytes into messages. It keeps no body. */
export class FrameDecoder {
  #rest: Buffer = Buffer.alloc(0);
  #open: { readonly header: FromWorker; missing: number } | null = null;

  /** @throws WorkerProtocolError */
  *push(chunk: Buffer): Generator<FramePart> {
    this.#rest = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    while (true) {
      if (this.#open === null) {
        if (this.#rest.length < SIZES_BYTES) return;
        const headerSize = this.#rest.readUInt32LE(0);
        const bodySize = this.#rest.readUInt32LE(4);
        if (headerSize > MAX_WORKER_HEADER_BYTES)
          throw new WorkerProtocolError(`it announced a header of ${headerSize} bytes, and the limit is ${MAX_WORKER_HEADER_BYTES}`);
        if (this.#rest.length < SIZES_BYTES + headerSize) return;
        const header = parseHeader(this.#take(SIZES_BYTES + headerSize).toString('utf8', SIZES_BYTES));
        this.#open = { header, missing: bodySize };
        yield { part: 'head', header, bodySize };
      }
      const open = this.#open;
      const bytes = this.#take(open.missing);
      open.missing -= bytes.length;
      if (bytes.length > 0) yield { part: 'body', bytes };
      if (open.missing > 0) return;
      this.#open = null;
      yield { part: 'end', header: open.header };
    }
  }

  #take(size: number): Buffer {
    const taken = this.#rest.subarray(0, size);
    this.#rest = this.#rest.subarray(taken.length);
    return taken;
  }
}

function parseHeader(text: string): FromWorker {
  try {
    return FromWorker.parse(JSON.parse(text));
  } catch {
    throw new WorkerProtocolError(`its header is not a valid ready, mark, result or error: ${text.slice(0, 100)}`);
  }
}
