import { PART_OVERHEAD } from '#contract/deployments/limits.ts';
import type { Parts } from '#contract/deployments/turns.ts';
import { MIB } from '#contract/primitives.ts';
import type { Context, Timer } from '#runtime/actor/actor.ts';

import type { PartsOrder, PartsPage } from './deployment.protocol.ts';

/** The newest parts of one stream are kept up to this size, and the parts of all streams up to `ALL_KEPT_BYTES`. */
const KEPT_BYTES = 2 * MIB;
const ALL_KEPT_BYTES = 64 * MIB;
/** A stream is forgotten this long after its last listener. A client that reconnects sooner misses nothing. */
const LINGER_MS = 10_000;

interface Stream {
  run: string | null;
  /** The index of the first of `values`. */
  first: number;
  values: string[];
  bytes: number;
  readonly waiting: Set<() => void>;
  expiry?: Timer;
}

/** The parts that handlers stream, by the ids of their turns. They are kept only in memory, and only for calls that somebody listens to. */
export class Streams {
  readonly #context: Pick<Context<never>, 'after' | 'random'>;
  readonly #streams = new Map<string, Stream>();
  #bytes = 0;

  constructor(context: Pick<Context<never>, 'after' | 'random'>) {
    this.#context = context;
  }

  add(turnId: string, parts: Parts | undefined): void {
    const stream = parts && this.#streams.get(turnId);
    if (parts === undefined || stream === undefined) return;
    if (stream.run === null || parts.first !== stream.first + stream.values.length) {
      this.#trim(stream, 0);
      Object.assign(stream, { run: this.#context.random().toString(36).slice(2), first: parts.first });
    }
    const bytes = parts.values.reduce((sum, value) => sum + value.length + PART_OVERHEAD, 0);
    for (const value of parts.values) stream.values.push(value);
    stream.bytes += bytes;
    this.#bytes += bytes;
    this.#trim(stream, KEPT_BYTES);
    for (const answer of stream.waiting) answer();
    this.#trim(stream, stream.bytes - (this.#bytes - ALL_KEPT_BYTES));
  }

  /** Answers when there are parts that the listener lacks, or after `waitMs`. */
  read(turnId: string, { run, from, waitMs }: PartsOrder, answer: (page: PartsPage) => void): void {
    const stream = this.#streams.get(turnId) ?? { run: null, first: 0, values: [], bytes: 0, waiting: new Set() };
    this.#streams.set(turnId, stream);
    stream.expiry?.cancel();
    stream.expiry = this.#context.after(waitMs + LINGER_MS, () => {
      this.#trim(stream, 0);
      this.#streams.delete(turnId);
    });
    const finish = (): void => {
      timer.cancel();
      stream.waiting.delete(finish);
      const first = Math.max(stream.first, stream.run === run ? from : 0);
      answer({ run: stream.run, first, values: stream.values.slice(first - stream.first) });
    };
    const timer = this.#context.after(waitMs, finish);
    const hasNews = stream.run !== null && (stream.run !== run || from < stream.first + stream.values.length);
    if (hasNews || waitMs === 0) finish();
    else stream.waiting.add(finish);
  }

  #trim(stream: Stream, keptBytes: number): void {
    let dropped = 0;
    for (const value of stream.values) {
      if (stream.bytes <= keptBytes) break;
      stream.bytes -= value.length + PART_OVERHEAD;
      this.#bytes -= value.length + PART_OVERHEAD;
      dropped += 1;
    }
    stream.values.splice(0, dropped);
    stream.first += dropped;
  }
}
