import { existsSync, type FSWatcher, readdirSync, readFileSync, watch } from 'node:fs';
import { setImmediate as yieldToLoop } from 'node:timers/promises';

/** The share of the inotify limit that the agent may use. The machine's user needs the rest. */
const SHARE_OF_WATCHES = 1 / 4;
/** A watch that was unused for this long may be replaced by a new watch. A failed watch is retried after the same time. */
const IDLE_MS = 60_000;
/** Node does not report an overflow of the kernel's queue of 16,384 events, so this many events count as a change of every folder. */
const MANY_EVENTS = 8_192;
const FOLDERS_PER_YIELD = 64;

const active = new Set<FolderWatch>();
let watcherCount = 0;
let eventCount = 0;

/** Tells cheaply that nothing below a folder has changed. Only Linux queues the event of a change before the changing call returns. */
export class FolderWatch {
  readonly #folder: string;
  #watchers: FSWatcher[] = [];
  #started: Promise<boolean> | undefined;
  #lastEvent = 0;
  #usedAt = 0;

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** A text that differs after any change in these folders. Null if one of them cannot be watched. */
  static async versionOf(watches: readonly FolderWatch[]): Promise<string | null> {
    if (process.platform !== 'linux' || watches.length === 0) return null;
    for (const each of watches) {
      if (!active.has(each) && each.#isIdle) each.#started = undefined;
      if (!(await (each.#started ??= each.#start()))) return null;
      each.#usedAt = performance.now();
    }
    // Node reads the queued events between two yields to the event loop.
    await yieldToLoop();
    await yieldToLoop();
    return [Math.floor(eventCount / MANY_EVENTS), ...watches.map((each) => each.#lastEvent)].join();
  }

  /** Stops watching. The next use starts the watch again, with the folders that exist then. */
  close(): void {
    this.#release();
    this.#started = undefined;
  }

  get #isIdle(): boolean {
    return performance.now() - this.#usedAt > IDLE_MS;
  }

  #release(): void {
    for (const watcher of this.#watchers) watcher.close();
    watcherCount -= this.#watchers.length;
    // Closing a watcher also queues an event in the kernel.
    this.#lastEvent = eventCount += this.#watchers.length + 1;
    this.#watchers = [];
    active.delete(this);
  }

  async #start(): Promise<boolean> {
    const watchers = this.#watchers;
    const folders = existsSync(this.#folder) ? [this.#folder] : [];
    const changed = (): void => void (this.#lastEvent = eventCount += 1);
    changed();
    this.#usedAt = performance.now();
    active.add(this);
    try {
      const limit = SHARE_OF_WATCHES * Number(readFileSync('/proc/sys/fs/inotify/max_user_watches', 'utf8'));
      for (const folder of folders) {
        for (const other of watcherCount >= limit ? active : []) if (other !== this && other.#isIdle) other.close();
        if (watcherCount >= limit) throw new RangeError('too many folders are watched');
        watchers.push(watch(folder, { persistent: false }, changed).on('error', () => this.close()));
        watcherCount += 1;
        for (const entry of readdirSync(folder, { withFileTypes: true })) if (entry.isDirectory()) folders.push(`${folder}/${entry.name}`);
        if (watchers.length % FOLDERS_PER_YIELD === 0) await yieldToLoop();
        if (watchers !== this.#watchers) return false;
      }
      return true;
    } catch {
      this.#release();
      return false;
    }
  }
}
