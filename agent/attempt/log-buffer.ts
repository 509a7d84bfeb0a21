import { LOG_HEAD_BYTES, LOG_TAIL_BYTES, type LogChunk, type LogStream } from '#contract/agent/attempt-report.ts';

/** What one stream of an attempt has written and the agent has not sent yet. It holds at most the head and the tail of the stream. */
export class LogBuffer {
  readonly #stream: LogStream;
  /** Bytes written so far, including those that were sent or dropped. */
  #written = 0;
  #head: Buffer[] = [];
  #tail: Buffer[] = [];
  #tailBytes = 0;

  constructor(stream: LogStream) {
    this.#stream = stream;
  }

  get isEmpty(): boolean {
    return this.#head.length + this.#tail.length === 0;
  }

  /** Copies the bytes. */
  write(bytes: Uint8Array): void {
    const inHead = Math.max(0, Math.min(bytes.length, LOG_HEAD_BYTES - this.#written));
    this.#written += bytes.length;
    if (inHead > 0) this.#head.push(Buffer.from(bytes.subarray(0, inHead)));
    if (inHead === bytes.length) return;
    const rest = Buffer.from(bytes.subarray(inHead).subarray(-LOG_TAIL_BYTES));
    this.#tail.push(rest);
    this.#tailBytes += rest.length;
    if (this.#tailBytes < 2 * LOG_TAIL_BYTES) return;
    this.#tail = [Buffer.concat(this.#tail).subarray(-LOG_TAIL_BYTES)];
    this.#tailBytes = LOG_TAIL_BYTES;
  }

  /** Removes and returns what is unsent, or the last `maxBytes` of it. No chunk crosses the end of the head. */
  take(maxBytes = Number.POSITIVE_INFINITY): LogChunk[] {
    const last = (parts: Buffer[], max: number): Buffer => (max <= 0 ? Buffer.alloc(0) : Buffer.concat(parts).subarray(-max));
    const tail = last(this.#tail, Math.min(maxBytes, LOG_TAIL_BYTES));
    const head = last(this.#head, Math.min(maxBytes - tail.length, LOG_HEAD_BYTES));
    this.#head = [];
    this.#tail = [];
    this.#tailBytes = 0;
    return [
      { stream: this.#stream, offset: Math.min(this.#written, LOG_HEAD_BYTES) - head.length, bytes: head },
      { stream: this.#stream, offset: this.#written - tail.length, bytes: tail },
    ].filter(({ bytes }) => bytes.length > 0);
  }
}
