import type { Readable } from 'node:stream';

import type { Cancellable, Host } from '#runtime/actor/host.ts';
import type { UploadState } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import { decodedBody } from '#runtime/net/deflate-blocks.ts';
import { inLargePieces } from '#runtime/net/large-pieces.ts';

import type { Uploader } from './receive-object.ts';

/**
 * Connects one write of an object with the requests of its uploader, which come one after the other.
 *
 *   working ── the write needs a range ──▶ wants ── PUT at its start ──▶ receiving
 *      ▲                                     ▲── the body ends or breaks earlier ─┤
 *      └───────────────────── the range is complete ──────────────────────────────┘
 *
 * Any state ends as stored or failed. A session without a request or a byte for two minutes fails.
 */

const IDLE_MS = 120_000;
/** The longest delay of a response. An agent treats ten seconds without one as a stall. */
const ANSWER_MS = 4_000;

/** The body of a PUT, and its value of `ENCODING_HEADER`. */
export interface SentPart {
  readonly offset: number;
  readonly body: Readable;
  readonly encoding?: unknown;
}

type Phase =
  | { readonly is: 'working' | 'stored' }
  | { readonly is: 'wants'; readonly start: number; readonly end: number; readonly take: (part: SentPart) => void }
  | { readonly is: 'receiving'; readonly body: Readable }
  | { readonly is: 'failed'; readonly error: unknown };

export class UploadSession {
  readonly id: string;
  /** Resolves when the write has ended, in any way. */
  readonly ended: Promise<void>;
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #stopped = new AbortController();
  #phase: Phase = { is: 'working' };
  #changed = Promise.withResolvers<void>();
  #position = 0;
  #activeAt: number;
  #timer: Cancellable;
  #hasBroken = false;

  /** `onIdle` is called when nobody has asked for two minutes, also after the end. */
  constructor(id: string, host: Pick<Host, 'clock' | 'scheduler'>, write: (uploader: Uploader) => Promise<void>, onIdle: () => void) {
    this.id = id;
    this.#host = host;
    this.#activeAt = host.clock.now();
    const check = (): void => {
      const left = this.#activeAt + IDLE_MS - host.clock.now();
      if (left <= 0) onIdle();
      else this.#timer = host.scheduler.after(left, check);
    };
    this.#timer = host.scheduler.after(IDLE_MS, check);
    this.ended = write({
      origin: { read: (start, end, signal) => this.#read(start, end, signal) },
      signal: this.#stopped.signal,
      onPosition: (position) => (this.#position = position),
    }).then(
      () => this.#enter({ is: 'stored' }),
      (error: unknown) => this.#enter({ is: 'failed', error }),
    );
  }

  /** The session's last request broke off, as it does when the uploader is killed. */
  get isAbandoned(): boolean {
    return this.#hasBroken;
  }

  get isOver(): boolean {
    return this.#phase.is === 'stored' || this.#phase.is === 'failed';
  }

  /** Ends the write. What it has received remains for the next session. */
  stop(): Promise<void> {
    this.#timer.cancel();
    this.#stopped.abort(new GridError('UNREACHABLE', 'the upload session has ended', { fix: 'continue the upload with a new one' }));
    return this.ended;
  }

  /**
   * Takes the body of a PUT if it starts at the wanted byte, and discards it otherwise. Returns as soon as the uploader has something to
   * do.
   *
   * @throws the error of the write
   */
  async answer(part?: SentPart): Promise<UploadState> {
    this.#activeAt = this.#host.clock.now();
    // The uploader has given up on that request, although its connection may look open.
    if (this.#phase.is === 'receiving') await this.#untilBodyEnds(this.#phase.body.destroy());
    this.#hasBroken = false;
    if (part !== undefined) {
      const phase = this.#phase;
      if (phase.is === 'wants' && phase.start === part.offset) {
        this.#enter({ is: 'receiving', body: part.body });
        phase.take(part);
        await this.#untilBodyEnds(part.body);
      }
      // Most clients read the response only after they have sent everything.
      await part.body.forEach(() => {}).catch(() => {});
    }
    const late = Promise.withResolvers<'late'>();
    const timer = this.#host.scheduler.after(ANSWER_MS, () => late.resolve('late'));
    while (this.#phase.is === 'working' && (await Promise.race([this.#changed.promise, late.promise])) !== 'late');
    timer.cancel();
    return this.#state();
  }

  #state(): UploadState {
    const phase = this.#phase;
    const session = this.id;
    if (phase.is === 'failed') throw phase.error;
    if (phase.is === 'stored') return { state: 'stored' };
    if (phase.is === 'wants') return { state: 'wants', session, start: phase.start, end: phase.end };
    return { state: 'working', session, position: this.#position };
  }

  #isReceiving(body: Readable): boolean {
    return this.#phase.is === 'receiving' && this.#phase.body === body;
  }

  async #untilBodyEnds(body: Readable): Promise<void> {
    while (this.#isReceiving(body)) await this.#changed.promise;
  }

  #enter(phase: Phase): void {
    if (this.isOver) return;
    this.#phase = phase;
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  async *#read(start: number, end: number, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const aborted = Promise.withResolvers<null>();
    let body: Readable | null = null;
    signal.addEventListener('abort', () => {
      aborted.resolve(null);
      // A stalled request would hold up the end of the write.
      if (body !== null && this.#stopped.signal.aborted && this.#isReceiving(body)) body.destroy();
    });
    for (let at = start; at < end && !signal.aborted;) {
      const taken = Promise.withResolvers<SentPart>();
      this.#enter({ is: 'wants', start: at, end, take: taken.resolve });
      const part = await Promise.race([taken.promise, aborted.promise]);
      if (part === null) return;
      body = part.body;
      try {
        for await (const piece of decodedBody(inLargePieces(body), part.encoding, end - at)) {
          this.#activeAt = this.#host.clock.now();
          const wanted = piece.subarray(0, end - at);
          at += wanted.length;
          yield wanted;
          if (at === end) break;
        }
      } catch (error) {
        if (error instanceof GridError) throw error;
        this.#hasBroken = true;
      } finally {
        if (this.#isReceiving(body)) this.#enter({ is: 'working' });
      }
    }
  }
}
