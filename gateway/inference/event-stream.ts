import type { FastifyReply } from 'fastify';

import type { Host } from '#runtime/actor/host.ts';

import { whenClosed } from '../http/requests.ts';
import type { Framing, HttpReply } from './dialect.ts';
import { sendError, writeHead } from './http-reply.ts';
import type { KeptStream } from './kept-streams.ts';

/** A comment that clients ignore. It keeps proxies from closing a stream whose first token takes long. */
export const SSE_KEEP_ALIVE = ': keep-alive\n\n';
export const KEEP_ALIVE_MS = 10_000;
/** The most output that is buffered for a client that is not reading. */
export const MAX_UNREAD_BYTES = 16 * 1024 * 1024;

const FRAMINGS: Readonly<Record<Framing, { readonly type: string; readonly keepAlive: string }>> = {
  'server-sent-events': { type: 'text/event-stream; charset=utf-8', keepAlive: SSE_KEEP_ALIVE },
  // Clients parse every line, even an empty one, but JSON may begin with spaces.
  'json-lines': { type: 'application/x-ndjson', keepAlive: ' ' },
};

export interface EventStreamOptions {
  readonly framing: Framing;
  readonly host: Host;
  readonly reply: FastifyReply;
  readonly headers: Readonly<Record<string, string>>;
  /** The opening events of each choice, written before all others. */
  readonly prologue: readonly string[];
  /** Called once when the client has left before the end. */
  readonly onLeft: () => void;
  /** Undefined if the stream is not resumable. */
  readonly kept: KeptStream | undefined;
  /** Renders a failure that occurs before the headers are sent. */
  readonly errorReply: (error: unknown) => HttpReply;
  /** Renders a failure that occurs after them. */
  readonly errorEvent: (error: unknown) => string;
  /** Renders the keep-alive of a silent stream. If it returns undefined, the framing's default is sent. */
  readonly keepAliveEvent: () => string | undefined;
}

/** Streams a completion on one HTTP response. The headers are sent with the first output, so an earlier failure is a proper HTTP error. */
export class EventStream {
  readonly #options: EventStreamOptions;
  readonly #over = Promise.withResolvers<void>();
  #keepAlive: { cancel(): void };
  #open = false;
  #ended = false;
  /** Whether there was output since the last keep-alive. */
  #hasOutput = false;
  #device: string | null = null;

  constructor(options: EventStreamOptions) {
    this.#options = options;
    const { raw } = options.reply;
    this.#keepAlive = options.host.scheduler.after(KEEP_ALIVE_MS, () => this.#heartbeat());
    whenClosed(raw, () => {
      this.#keepAlive.cancel();
      this.#over.resolve();
      if (!this.#ended) options.onLeft();
    });
  }

  /** Resolves when the response has ended for any reason. */
  get over(): Promise<void> {
    return this.#over.promise;
  }

  /** The device that the response's header names. It changes if the completion moves to another device before its first output. */
  set device(device: string) {
    this.#device = device;
  }

  /** Whether the client has not yet read the earlier output. */
  get needsDrain(): boolean {
    return this.#options.reply.raw.writableNeedDrain;
  }

  /** Registers a callback for each time the connection drains. */
  onRoom(callback: () => void): void {
    this.#options.reply.raw.on('drain', callback);
  }

  /** Writes rendered events of a choice. */
  write(events: string, choice: number): void {
    if (events === '' || this.#ended) return;
    this.#start();
    this.#send(events, choice);
    this.#hasOutput = true;
    const { raw } = this.#options.reply;
    // A client that stopped reading may resume the stream later, if it is kept.
    if (raw.writableLength > MAX_UNREAD_BYTES) raw.destroy();
  }

  end(events: string): void {
    if (this.#ended) return;
    this.#start();
    this.#send(events);
    this.#finish();
  }

  fail(error: unknown): void {
    if (this.#ended) return;
    if (this.#open) {
      this.#send(this.#options.errorEvent(error));
      return this.#finish();
    }
    this.#ended = true;
    this.#keepAlive.cancel();
    this.#options.kept?.end();
    if (!this.#options.reply.raw.destroyed) void sendError(this.#options.reply, this.#options.errorReply(error));
    this.#over.resolve();
  }

  #send(events: string, choice?: number): void {
    const { kept, reply } = this.#options;
    const text = kept === undefined ? events : kept.append(events, choice);
    if (!reply.raw.destroyed) reply.raw.write(text);
  }

  #finish(): void {
    this.#ended = true;
    this.#keepAlive.cancel();
    this.#options.kept?.end();
    if (!this.#options.reply.raw.destroyed) this.#options.reply.raw.end();
    this.#over.resolve();
  }

  #heartbeat(): void {
    if (this.#ended || this.#options.reply.raw.destroyed) return;
    this.#start();
    // An event may be as long as the whole response, so it is sent only to a client that is waiting for one.
    const event = this.#hasOutput || this.needsDrain ? undefined : this.#options.keepAliveEvent();
    this.#hasOutput = false;
    this.#options.reply.raw.write(event ?? FRAMINGS[this.#options.framing].keepAlive);
    this.#keepAlive = this.#options.host.scheduler.after(KEEP_ALIVE_MS, () => this.#heartbeat());
  }

  #start(): void {
    const { reply, headers, prologue, framing } = this.#options;
    if (this.#open) return;
    this.#open = true;
    const about = { 'content-type': FRAMINGS[framing].type, 'cache-control': 'no-cache', 'x-accel-buffering': 'no' };
    if (!reply.raw.destroyed) writeHead(reply, { ...about, ...headers }, this.#device);
    for (const [choice, events] of prologue.entries()) if (events !== '') this.#send(events, choice);
  }
}
