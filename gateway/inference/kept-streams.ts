import type { FastifyRequest } from 'fastify';

import type { Host } from '#runtime/actor/host.ts';

/**
 * Streams that outlive their client's connection, and with the help of agents their coordinator. A client that asked for it finds the events it
 * missed under the stream's name: each event carries a number, and whoever comes back with the last number it saw gets what follows, each event once.
 *
 * Choices of one reply mix as it happens, and after a coordinator was lost they mix otherwise. So each of them is counted by itself, and what belongs
 * to all of them besides: `3.5.0` is said to whoever has seen three events of the first and five of the second.
 *
 *   open ──client leaves──▶ detached ──comes back──▶ open
 *     │                        └─ nobody came within `keepMs` ──▶ given up (its generation is cancelled)
 *     └──ended──▶ ended ──`keepMs` later──▶ forgotten
 *
 * One that takes too much memory is dropped: those who read it go on to its end, nobody comes back for it, and without a reader it is given up
 * at once.
 */

const MOST_STREAMS = 10_000;
const MOST_KEEP_SECONDS = 300;
/** Agents of a coordinator that is lost come to another one, or to the one after it, within a few seconds. */
export const AGENTS_BACK_MS = 10_000;
/** Of one stream. */
const MOST_BYTES = 8 * 1024 ** 2;
/** Of all streams. New ones are taken up to half of it: the others still grow. */
const MOST_BYTES_OF_ALL = 512 * 1024 ** 2;
/** Each event names the place in all of them. Replies with more are counted as a whole, and end with their coordinator. */
export const MOST_CHOICES = 128;

type Listener = { event(text: string): void; ended(): void };

/** The events that a client has received: per choice and for the reply as a whole, or one total if there is one choice. */
export type Position = readonly number[];

interface KeptEvent {
  /** Without its number: that says what its reader has seen of all choices. */
  readonly text: string;
  readonly choice: number;
  readonly number: number;
}

export interface KeepOptions {
  /** Without a reader. */
  readonly keepMs: number;
  /** Of the reply, those to all its prompts together. */
  readonly choices: number;
}

export class KeptStream {
  readonly id: string;
  /** Who may read it. */
  readonly keyId: string;
  readonly keepMs: number;
  readonly #events: KeptEvent[] = [];
  readonly #counts: number[];
  /** Each with the events that it has, of which some may come again only later. */
  readonly #listeners = new Map<Listener, number[]>();
  /** Of all streams that share the memory. */
  readonly #all: { bytes: number };
  #bytes = 0;
  #over = false;
  #dropped = false;
  /** Cancels the work behind it. */
  giveUp: () => void = () => {};
  onChange: () => void = () => {};

  constructor(id: string, keyId: string, { keepMs, choices }: KeepOptions, all = { bytes: 0 }) {
    this.id = id;
    this.keyId = keyId;
    this.keepMs = keepMs;
    this.#all = all;
    this.#counts = Array.from({ length: choices === 1 || choices > MOST_CHOICES ? 1 : choices + 1 }, () => 0);
  }

  get over(): boolean {
    return this.#over;
  }

  get dropped(): boolean {
    return this.#dropped;
  }

  get listeners(): number {
    return this.#listeners.size;
  }

  /**
   * Numbers the events, keeps them, and answers what goes over the wire.
   *
   * @param choice to which they belong; left out: to the reply as a whole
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
      numbered += this.#numbered(text, counts);
    }
    for (const [listener, seen] of this.#listeners) {
      const unseen = this.#behind(seen, added);
      if (unseen !== '') listener.event(unseen);
    }
    if (this.#dropped) return numbered;
    for (const event of added) this.#events.push(event);
    this.#bytes += numbered.length;
    this.#all.bytes += numbered.length;
    if (this.#bytes > MOST_BYTES || this.#all.bytes > MOST_BYTES_OF_ALL) this.drop();
    return numbered;
  }

  /** Forgets what came and keeps nothing more. Those who listen get the rest. */
  drop(): void {
    this.#dropped = true;
    this.#events.length = 0;
    this.#all.bytes -= this.#bytes;
    this.#bytes = 0;
    this.onChange();
  }

  end(): void {
    if (this.#over) return;
    this.#over = true;
    for (const listener of this.#listeners.keys()) listener.ended();
    this.#listeners.clear();
    this.onChange();
  }

  /** What follows behind `after`, now and as it comes. Answers how to stop listening. */
  listen(after: Position, listener: Listener): () => void {
    const seen = this.#counts.map((_, choice) => after[choice] ?? 0);
    const missed = this.#behind(seen, this.#events);
    if (missed !== '') listener.event(missed);
    if (this.#over) {
      listener.ended();
      return () => {};
    }
    this.#listeners.set(listener, seen);
    this.onChange();
    return () => {
      if (this.#listeners.delete(listener)) this.onChange();
    };
  }

  /** Those of the events that are not seen yet. They are from then on. */
  #behind(seen: number[], events: readonly KeptEvent[]): string {
    let unseen = '';
    for (const { text, choice, number } of events) {
      if (number <= (seen[choice] ?? 0)) continue;
      seen[choice] = number;
      unseen += this.#numbered(text, seen);
    }
    return unseen;
  }

  #numbered(event: string, seen: Position): string {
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

  /** Null when there are too many already, or when it is one of them. */
  keep(id: string, keyId: string, options: KeepOptions): KeptStream | null {
    const isFull = this.#streams.size >= MOST_STREAMS || this.#memory.bytes > MOST_BYTES_OF_ALL / 2;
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

  /** `x-corpgrid-keep: 30` keeps a stream for so many seconds without a connection. Without it a client that leaves ends its work. */
  asked({ headers }: Pick<FastifyRequest, 'headers'>, id: string, keyId: string, choices = 1): KeptStream | undefined {
    const seconds = Number(headers['x-corpgrid-keep'] ?? 0);
    if (!Number.isFinite(seconds) || seconds <= 0) return undefined;
    return this.keep(id, keyId, { keepMs: Math.min(seconds, MOST_KEEP_SECONDS) * 1_000, choices }) ?? undefined;
  }

  /** The connection that it began on is gone. */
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

  /** Gives it up, if it has not ended. */
  forget(id: string): void {
    const stream = this.#streams.get(id)?.stream;
    if (stream === undefined) return;
    this.#streams.delete(id);
    stream.onChange = () => {};
    stream.drop();
    if (!stream.over) stream.giveUp();
  }
}
