import type { FastifyRequest } from 'fastify';

import type { Host } from '#runtime/actor/host.ts';

/** The part of an event's id after the colon. */
export const POSITION = /^\d{1,9}(\.\d{1,9}){0,128}$/;

/**
 * Resumable streams, which outlive the client's connection and, through the agents' logs, the coordinator. Events are numbered. A
 * client that reconnects with the stream's id and the last number it saw receives each later event exactly once.
 *
 * The choices of a reply interleave, and may do so differently after a failover. So each choice has its own counter, and the events of
 * the whole reply have one more: `3.5.0` means three events of the first choice, five of the second, and none of the whole reply.
 *
 *   open ──client leaves──▶ detached ──client returns──▶ open
 *     │                        └─ no client within `keepMs` ──▶ given up (its generation is cancelled)
 *     └──ended──▶ ended ──`keepMs` later──▶ forgotten
 *
 * A stream that takes too much memory is dropped: current readers receive the rest, but it cannot be resumed, and without a reader it is
 * given up at once.
 */

const MAX_STREAMS = 10_000;
const MAX_KEEP_SECONDS = 300;
/** How long to wait for the agents of a lost coordinator, which reconnect to another one within a few seconds. */
export const AGENTS_BACK_MS = 10_000;
/** The memory limit of one stream. */
const MAX_BYTES_PER_STREAM = 8 * 1024 ** 2;
/** The memory limit of all streams. New streams are accepted only below half of it, because the existing ones still grow. */
const MAX_BYTES_OF_ALL = 512 * 1024 ** 2;
/** Each event id has a position for every choice. A reply with more choices has one counter, and does not survive a failover. */
export const MAX_CHOICES = 128;

type Listener = { event(text: string): void; ended(): void };

/** The events that a client has received: per choice and for the reply as a whole, or one total if there is one choice. */
export type Position = readonly number[];

interface KeptEvent {
  /** The event without its id, which depends on what each reader has seen of all choices. */
  readonly text: string;
  readonly choice: number;
  readonly number: number;
}

export interface KeepOptions {
  /** How long the stream is kept without a reader. */
  readonly keepMs: number;
  /** The number of choices over all prompts. */
  readonly choices: number;
}

export class KeptStream {
  readonly id: string;
  /** The key that may read it. */
  readonly keyId: string;
  readonly keepMs: number;
  readonly #events: KeptEvent[] = [];
  readonly #counts: number[];
  /** Each listener with its position, which may be ahead of the events that were replayed so far. */
  readonly #listeners = new Map<Listener, number[]>();
  /** The total size of all streams. */
  readonly #totalMemory: { bytes: number };
  #bytes = 0;
  #hasEnded = false;
  #dropped = false;
  /** Cancels the stream's generations. */
  cancelGenerations: () => void = () => {};
  onChange: () => void = () => {};

  constructor(id: string, keyId: string, { keepMs, choices }: KeepOptions, all = { bytes: 0 }) {
    this.id = id;
    this.keyId = keyId;
    this.keepMs = keepMs;
    this.#totalMemory = all;
    this.#counts = Array.from({ length: choices === 1 || choices > MAX_CHOICES ? 1 : choices + 1 }, () => 0);
  }

  get over(): boolean {
    return this.#hasEnded;
  }

  get dropped(): boolean {
    return this.#dropped;
  }

  get listeners(): number {
    return this.#listeners.size;
  }

  /**
   * Numbers and stores the events, and returns the text to send.
   *
   * @param choice the choice that they belong to; omitted for events of the whole reply
   */
  append(events: string, choice?: number): string {
    const counts = this.#counts;
    const last = counts.length - 1;
    const at = Math.min(choice ?? last, last);
    const added: KeptEvent[] = [];
    let numbered = '';
    for (const text of events.split('\n\n')) {
      if (text === '') continue;
      const number = (counts[at] ?? 0) + 1;
      counts[at] = number;
      added.push({ text, choice: at, number });
      numbered += this.#withEventId(text, counts);
    }
    for (const [listener, seen] of this.#listeners) {
      const unseen = this.#eventsAfter(seen, added);
      if (unseen !== '') listener.event(unseen);
    }
    if (this.#dropped) return numbered;
    for (const event of added) this.#events.push(event);
    this.#bytes += numbered.length;
    this.#totalMemory.bytes += numbered.length;
    if (this.#bytes > MAX_BYTES_PER_STREAM || this.#totalMemory.bytes > MAX_BYTES_OF_ALL) this.drop();
    return numbered;
  }

  /** Discards the stored events and stores no more. Current listeners still receive the rest. */
  drop(): void {
    this.#dropped = true;
    this.#events.length = 0;
    this.#totalMemory.bytes -= this.#bytes;
    this.#bytes = 0;
    this.onChange();
  }

  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    for (const listener of this.#listeners.keys()) listener.ended();
    this.#listeners.clear();
    this.onChange();
  }

  /** Sends the listener all past and future events after `after`. Returns a function that stops listening. */
  listen(after: Position, listener: Listener): () => void {
    const seen = this.#counts.map((_, choice) => after[choice] ?? 0);
    const missed = this.#eventsAfter(seen, this.#events);
    if (missed !== '') listener.event(missed);
    if (this.#hasEnded) {
      listener.ended();
      return () => {};
    }
    this.#listeners.set(listener, seen);
    this.onChange();
    return () => {
      if (this.#listeners.delete(listener)) this.onChange();
    };
  }

  /** Returns the events after `seen`, and advances `seen` past them. */
  #eventsAfter(seen: number[], events: readonly KeptEvent[]): string {
    let unseen = '';
    for (const { text, choice, number } of events) {
      if (number <= (seen[choice] ?? 0)) continue;
      seen[choice] = number;
      unseen += this.#withEventId(text, seen);
    }
    return unseen;
  }

  #withEventId(event: string, seen: Position): string {
    return `id: ${this.id}:${seen.join('.')}\n${event}\n\n`;
  }
}

export class KeptStreams {
  readonly #host: Host;
  readonly #memory = { bytes: 0 };
  readonly #waiting = new Map<string, Set<() => void>>();
  readonly #streams = new Map<string, { stream: KeptStream; timer: { cancel(): void } | null; connected: boolean }>();

  constructor(host: Host) {
    this.#host = host;
  }

  /** Null if the limits are reached, or the id is already in use. */
  keep(id: string, keyId: string, options: KeepOptions): KeptStream | null {
    const isFull = this.#streams.size >= MAX_STREAMS || this.#memory.bytes > MAX_BYTES_OF_ALL / 2;
    if (isFull || this.#streams.has(id)) return null;
    const { keepMs } = options;
    const stream = new KeptStream(id, keyId, options, this.#memory);
    const entry = { stream, timer: null as { cancel(): void } | null, connected: true };
    this.#streams.set(id, entry);
    for (const found of this.#waiting.get(id) ?? []) found();
    stream.onChange = () => {
      entry.timer?.cancel();
      entry.timer = null;
      const needed = !stream.over && (entry.connected || stream.listeners > 0);
      if (needed) return;
      if (stream.dropped) this.forget(id);
      else entry.timer = this.#host.scheduler.after(keepMs, () => this.forget(id));
    };
    return stream;
  }

  /** `x-corpgrid-keep: 30` keeps a stream for 30 seconds without a connection. Without the header, a disconnect cancels the request. */
  asked({ headers }: Pick<FastifyRequest, 'headers'>, id: string, keyId: string, choices = 1): KeptStream | undefined {
    const seconds = Number(headers['x-corpgrid-keep'] ?? 0);
    if (!Number.isFinite(seconds) || seconds <= 0) return undefined;
    return this.keep(id, keyId, { keepMs: Math.min(seconds, MAX_KEEP_SECONDS) * 1_000, choices }) ?? undefined;
  }

  /** Called when the stream's original connection has closed. */
  detached(id: string): void {
    const entry = this.#streams.get(id);
    if (entry === undefined) return;
    entry.connected = false;
    entry.stream.onChange();
  }

  /** Like `find`, but it waits for agents that may still have the stream: the client may have come from a lost coordinator before them. */
  async awaited(id: string, keyId: string): Promise<KeptStream | null> {
    if (this.#streams.has(id)) return this.find(id, keyId);
    await new Promise<void>((resolve) => {
      const timer = this.#host.scheduler.after(AGENTS_BACK_MS, done);
      const all = this.#waiting;
      const waiting = all.get(id) ?? new Set();
      all.set(id, waiting.add(done));
      function done(): void {
        timer.cancel();
        waiting.delete(done);
        if (waiting.size === 0) all.delete(id);
        resolve();
      }
    });
    return this.find(id, keyId);
  }

  /** Null if the caller does not own the stream, or it is no longer kept. */
  find(id: string, keyId: string): KeptStream | null {
    const stream = this.#streams.get(id)?.stream;
    return stream !== undefined && stream.keyId === keyId && !stream.dropped ? stream : null;
  }

  close(): void {
    for (const { timer } of this.#streams.values()) timer?.cancel();
    this.#streams.clear();
    for (const waiting of this.#waiting.values()) for (const found of waiting) found();
  }

  /** Deletes the stream, and cancels it if it has not ended. */
  forget(id: string): void {
    const stream = this.#streams.get(id)?.stream;
    if (stream === undefined) return;
    this.#streams.delete(id);
    stream.onChange = () => {};
    stream.drop();
    if (!stream.over) stream.cancelGenerations();
  }
}
