import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { TurnWidth } from './turn-width.ts';

/**
 * Lets the downloads of one large object take turns, in the order of their arrival, so that the first machine does not get its copy only
 * when all others do. Other objects do not wait for it.
 *
 * A waiting download has its response, and gets one byte now and then. So every client and proxy waits, and none needs to know of turns.
 *
 * A client fetches several gigabytes in consecutive ranges. The first range that continues a completed one inherits its queue position.
 */

/** A shorter response never waits. */
export const TURN_BYTES = 16 * 1024 * 1024;
/** Well below the ten seconds after which an agent takes a download for stalled. */
const KEEP_ALIVE_MS = 2_000;
const SAMPLE_MS = 250;
/** How long the place of a completed range is kept. Its last bytes may still be in the socket buffers. */
const PLACE_MS = 30_000;

type Time = Pick<Host, 'clock' | 'scheduler'>;

export interface Span {
  readonly object: string;
  readonly start: number;
  readonly length: number;
}

interface Download {
  /** The queue is sorted by this number, in ascending order. */
  readonly place: number;
  /** Ends its wait early. */
  wake(): void;
}

interface Queue {
  /** The first `width.value` have their turn. */
  readonly downloads: Download[];
  readonly width: TurnWidth;
  /** The completed ranges that no request has continued yet. */
  completed: { readonly end: number; readonly place: number; readonly at: number }[];
  sentBytes: number;
  firstBytes: number;
  timer: Cancellable;
}

export class DownloadTurns {
  readonly #time: Time;
  readonly #queues = new Map<string, Queue>();
  #arrivals = 0;

  constructor(time: Time) {
    this.#time = time;
  }

  /** Yields the bytes of `source`, at full speed while the download has its turn. It leaves the queue as soon as `closed` aborts. */
  async *pace({ object, start, length }: Span, source: AsyncIterable<Uint8Array>, closed: AbortSignal): AsyncGenerator<Uint8Array> {
    const queue = this.#queues.get(object) ?? this.#open(object);
    const download = this.#join(queue, start);
    const mustWait = (): boolean => queue.downloads.indexOf(download) >= queue.width.value;
    const leave = (): void => this.#leave(object, queue, download);
    closed.addEventListener('abort', leave);
    try {
      let left = length;
      for await (const chunk of source) {
        let at = 0;
        while (at < chunk.length && mustWait()) {
          await this.#wait(download);
          yield chunk.subarray(at, (at += 1));
        }
        if (closed.aborted) return;
        queue.sentBytes += chunk.length - at;
        if (queue.downloads[0] === download) queue.firstBytes += chunk.length - at;
        // The next request can arrive as soon as the last bytes are written.
        if ((left -= chunk.length) === 0) queue.completed.push({ end: start + length, place: download.place, at: this.#time.clock.now() });
        if (at < chunk.length) yield chunk.subarray(at);
      }
    } finally {
      closed.removeEventListener('abort', leave);
      leave();
    }
  }

  #join(queue: Queue, start: number): Download {
    const since = this.#time.clock.now() - PLACE_MS;
    const continued = queue.completed.find(({ end, at }) => end === start && at >= since);
    queue.completed = queue.completed.filter((range) => range !== continued && range.at >= since);
    const download: Download = { place: continued?.place ?? this.#arrivals++, wake() {} };
    queue.downloads.splice(queue.downloads.findLastIndex(({ place }) => place <= download.place) + 1, 0, download);
    return download;
  }

  #wait(download: Download): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#time.scheduler.after(KEEP_ALIVE_MS, resolve);
      download.wake = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  #open(object: string): Queue {
    const { clock, scheduler } = this.#time;
    const sample = (): void => {
      queue.width.observe({
        now: clock.now(),
        sentBytes: queue.sentBytes,
        firstBytes: queue.firstBytes,
        downloads: queue.downloads.length,
      });
      wakeFirst(queue);
      queue.timer = scheduler.after(SAMPLE_MS, sample);
    };
    const timer = scheduler.after(SAMPLE_MS, sample);
    const queue: Queue = { downloads: [], width: new TurnWidth(clock.now()), completed: [], sentBytes: 0, firstBytes: 0, timer };
    this.#queues.set(object, queue);
    return queue;
  }

  #leave(object: string, queue: Queue, download: Download): void {
    const index = queue.downloads.indexOf(download);
    if (index === -1) return;
    queue.downloads.splice(index, 1);
    download.wake();
    wakeFirst(queue);
    if (queue.downloads.length > 0) return;
    queue.timer.cancel();
    this.#queues.delete(object);
  }
}

function wakeFirst({ downloads, width }: Queue): void {
  for (const download of downloads.slice(0, width.value)) download.wake();
}
