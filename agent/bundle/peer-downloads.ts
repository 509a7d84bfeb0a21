import { EventEmitter, once } from 'node:events';
import { isDeepStrictEqual } from 'node:util';

import type { Holding, PeerSource } from '#contract/agent/peer-link.ts';
import type { Cancellable, Scheduler } from '#runtime/actor/host.ts';
import type { ChunkSource } from '#runtime/chunks/fetch-chunks.ts';
import { messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import { type ObjectOfWork, SharedObject } from './shared-object.ts';

/** How often a download reports its position. Each reply names its peer, with a new ticket. */
const REPORT_MS = 2_000;
/** A request to a peer is replaced after this time, before its ticket (the coordinator's permission to read) expires. */
const REQUEST_MS = 45_000;

/** Yields a range of an object from a peer. Throws if the range is incomplete. */
export type ReadPeer = (peer: PeerSource, start: number, end: number, signal: AbortSignal) => AsyncIterable<Uint8Array>;

export interface PeerDownloadsOptions {
  readonly scheduler: Pick<Scheduler, 'after'>;
  readonly readPeer: ReadPeer;
  /** The machine's owner lets it serve peers. */
  readonly mayServe: boolean;
  readonly log: Log;
}

/** One download's view of its peers. */
export interface PeerDownload {
  readonly hasPeer: boolean;
  /** At most one: another download of the object on this machine, or the peer that the coordinator has chosen. */
  sources(): Promise<ChunkSource[]>;
  /** The next bytes of the object. */
  add(bytes: Uint8Array): void;
  /** The download has to wait. The coordinator forgets it until the next call of `sources`. */
  withdraw(): void;
  end(isWhole: boolean): void;
}

interface Entry {
  readonly object: SharedObject;
  /** The object as a source for another download on this machine. */
  readonly copy: ChunkSource;
  peer?: { given: PeerSource; readonly source: ChunkSource; readonly replaced: AbortController } | undefined;
  /** While the download waits for the coordinator's choice. */
  pendingChoice?: PromiseWithResolvers<void> | undefined;
  failedPeer?: string | undefined;
  timer?: Cancellable;
}

/** The objects that this machine is fetching or can give to peers. It reports them to the coordinator, which chooses the sources. */
export class PeerDownloads {
  /** The machine listens for peers now. */
  isServing = false;
  readonly #options: PeerDownloadsOptions;
  readonly #entries = new Map<string, Entry>();
  readonly #events = new EventEmitter().setMaxListeners(0);
  #send: ((report: Holding) => void) | null = null;

  constructor(options: PeerDownloadsOptions) {
    this.#options = options;
  }

  /** Reports all objects, and from now on their changes. `send` is null while the grid has no peers for this machine. */
  connect(send: ((report: Holding) => void) | null): void {
    this.#send = send;
    for (const entry of this.#entries.values()) this.#report(entry);
  }

  get mayServe(): boolean {
    return this.#options.mayServe;
  }

  has(sha256: string): boolean {
    return this.#entries.get(sha256)?.object.file !== undefined;
  }

  /** Lets peers read a complete object, as part of this work. With `forcesReport` it is reported even if nothing has changed. */
  offer(offered: ObjectOfWork, forcesReport = false): void {
    if (!this.#options.mayServe) return;
    const known = this.#entries.get(offered.sha256);
    if (known === undefined) return this.#complete(this.#entryOf(offered, offered.size));
    if (!known.object.isComplete || (!forcesReport && isDeepStrictEqual(known.object.use, offered.use))) return;
    known.object.use = offered.use;
    this.#report(known);
  }

  begin({ position, ...wanted }: ObjectOfWork & { readonly position: number }): PeerDownload {
    const entry = this.#entryOf(wanted, position);
    const sources = async (): Promise<ChunkSource[]> => {
      const published = this.#entries.get(wanted.sha256);
      if (published !== undefined && published !== entry) return published.object.file === undefined ? [] : [published.copy];
      if (published === undefined) this.#requestPeer(this.#publish(entry));
      await entry.pendingChoice?.promise;
      return entry.peer === undefined ? [] : [entry.peer.source];
    };
    return {
      get hasPeer() {
        return entry.peer !== undefined;
      },
      sources,
      add: (bytes) => entry.object.add(bytes),
      withdraw: () => this.#withdraw(entry),
      end: (isWhole) => {
        entry.timer?.cancel();
        const published = this.#entries.get(wanted.sha256) ?? entry;
        const isKept = isWhole && this.#options.mayServe && entry.object.file !== undefined;
        if (isKept && (published === entry || published.object.isComplete)) this.#complete(entry);
        else this.#drop(entry);
      },
    };
  }

  /** The coordinator's choice for a download. */
  chosen(object: string, given: PeerSource | undefined): void {
    const entry = this.#entries.get(object);
    // The reply to a report from before the failure may still name that peer.
    if (
      entry === undefined ||
      entry.object.isComplete ||
      (entry.pendingChoice && given !== undefined && given.ticket.source === entry.failedPeer)
    )
      return;
    if (given !== undefined && entry.peer?.given.key === given.key) entry.peer.given = given;
    else {
      entry.peer?.replaced.abort();
      entry.peer = given && this.#peerOf(entry, given);
    }
    entry.pendingChoice?.resolve();
    entry.pendingChoice = undefined;
  }

  /**
   * Reads a range for a peer. Waits for an object that the machine is about to fetch, and continues if the object moves to another file.
   */
  async *read(sha256: string, start: number, end: number, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for (let at = start; at < end;) {
      const entry = this.#entries.get(sha256);
      if (entry?.object.file === undefined) await once(this.#events, sha256, { signal });
      else if (end > entry.object.size) throw new RangeError('the range ends behind the object');
      else {
        for await (const bytes of entry.copy.read(at, end, signal)) {
          at += bytes.length;
          yield bytes;
        }
      }
    }
  }

  #entryOf(wanted: ObjectOfWork, position: number): Entry {
    const object = new SharedObject(wanted, position);
    const drop = (): void => this.#drop(entry);
    async function* read(start: number, end: number, signal: AbortSignal): AsyncGenerator<Uint8Array> {
      try {
        yield* object.read(start, end, signal);
      } catch (error) {
        if (signal.aborted) throw error;
        // The file was removed, for example because its model was evicted.
        drop();
      }
    }
    const entry: Entry = { object, copy: { read } };
    wanted.file?.removed?.addEventListener('abort', drop, { once: true });
    return entry;
  }

  #publish(entry: Entry): Entry {
    const before = this.#entries.get(entry.object.sha256);
    this.#entries.set(entry.object.sha256, entry);
    if (before !== entry) before?.object.close();
    this.#events.emit(entry.object.sha256);
    return entry;
  }

  #complete(entry: Entry): void {
    entry.object.complete();
    this.#report(this.#publish(entry));
  }

  #drop(entry: Entry): void {
    entry.object.close();
    this.#withdraw(entry);
  }

  #withdraw(entry: Entry): void {
    if (this.#entries.get(entry.object.sha256) !== entry) return;
    entry.timer?.cancel();
    entry.pendingChoice?.resolve();
    this.#entries.delete(entry.object.sha256);
    this.#report(entry, 'dropped');
  }

  /** Reports the download now and then regularly. Without a reply it goes on with the store at the next report. */
  #requestPeer(entry: Entry, failed?: string): void {
    const report = (failure?: string): void => {
      this.#report(entry, 'fetching', failure);
      entry.timer = this.#options.scheduler.after(REPORT_MS, () => {
        entry.pendingChoice?.resolve();
        entry.pendingChoice = undefined;
        report();
      });
    };
    entry.timer?.cancel();
    entry.failedPeer = failed;
    entry.pendingChoice = this.#send === null ? undefined : Promise.withResolvers();
    report(failed);
  }

  #report({ object }: Entry, state: Holding['state'] = object.isComplete ? 'complete' : 'fetching', failed?: string): void {
    const { sha256, use, position, file } = object;
    const forwards = this.#options.mayServe && file !== undefined;
    this.#send?.({ type: 'holding', object: sha256, use, state, position, forwards, ...(failed !== undefined && { failed: [failed] }) });
  }

  #peerOf(entry: Entry, given: PeerSource): NonNullable<Entry['peer']> {
    const { scheduler, readPeer, log } = this.#options;
    const replaced = new AbortController();
    async function* read(start: number, end: number, signal: AbortSignal): AsyncGenerator<Uint8Array> {
      for (let at = start; at < end && !replaced.signal.aborted;) {
        const renewal = new AbortController();
        const used = peer.given;
        const timer = scheduler.after(REQUEST_MS, () => renewal.abort());
        try {
          for await (const bytes of readPeer(used, at, end, AbortSignal.any([signal, replaced.signal, renewal.signal]))) {
            at += bytes.length;
            yield bytes;
          }
        } catch (error) {
          // Only the coordinator finds a slow peer, so a peer that it no longer confirms is not asked again.
          if (!replaced.signal.aborted && (!renewal.signal.aborted || peer.given === used)) throw error;
        } finally {
          timer.cancel();
        }
      }
    }
    const onFailure = (error: unknown): void => {
      if (entry.peer !== peer) return;
      log.warn({ peer: given.ticket.source, reason: messageOf(error) }, 'a peer failed; the download goes on from another source');
      entry.peer = undefined;
      if (this.#entries.get(entry.object.sha256) === entry) this.#requestPeer(entry, given.ticket.source);
    };
    const peer = { given, source: { read, onFailure }, replaced };
    return peer;
  }
}
