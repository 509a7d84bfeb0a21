import { z } from 'zod';

import type { ProblemJson } from '#contract/api/live.ts';

import type { GridSocket } from './grid-socket.ts';
import { asProblem, isTransient, unsupportedFormat, UNREACHABLE } from './problem.ts';
import { Reloader } from './reloader.ts';
import { createSource, type Source } from './source.ts';
import type { Timing } from './timing.ts';

/**
 * A list that the coordinator sends in full once, and then updates row by row.
 *
 * - `loading`: until the first list has arrived.
 * - `live`: up to date.
 * - `stale`: the connection is lost, and the rows stay.
 * - `failed`: the coordinator refused the list.
 *
 * After a transient error the phase stays, `problem` has the cause, and the request is retried. The list is reloaded after each reconnect.
 * A row that arrives during a reload is newer than the list, and replaces the list's row.
 */
export interface ListView<T> {
  readonly phase: 'loading' | 'live' | 'stale' | 'failed';
  readonly rows: readonly T[];
  readonly problem: ProblemJson | null;
  /** There are older rows, which `more` loads. */
  readonly hasMore: boolean;
}

export interface KeyedList<T> {
  readonly view: Source<ListView<T>>;
  /** Adds or replaces a row that came from another source. */
  put(row: T): void;
  /** Loads one more page. Resolves when that has succeeded or failed. */
  more(): Promise<void>;
  close(): void;
}

export interface KeyedListOptions<T> {
  readonly socket: GridSocket;
  readonly timing: Timing;
  /** The request that returns the list, and the event that carries one row. */
  readonly request: string;
  readonly event: string;
  /** For a paged list: the page size, and the payload that requests the rows after a given one. */
  readonly pages?: { readonly size: number; readonly behind: (last: T) => unknown };
  /** The event that carries the keys of deleted rows. */
  readonly goneEvent?: string;
  /** Whether this row says that it has left the list. */
  readonly isGone?: (row: T) => boolean;
  readonly schema: z.ZodType<T>;
  readonly keyOf: (row: T) => string;
  readonly compare: (a: T, b: T) => number;
}

export function createKeyedList<T>(options: KeyedListOptions<T>): KeyedList<T> {
  const { socket, timing, schema, keyOf, compare } = options;
  const view = createSource<ListView<T>>({ phase: 'loading', rows: [], problem: null, hasMore: false });
  const rows = new Map<string, T>();
  /** Rows that arrived during a reload; null outside one. */
  let early: T[] | null = null;
  let pages = 1;
  let hasMore = false;
  let frameDue = false;
  const reloader = new Reloader(timing, reload);

  function show(phase: ListView<T>['phase'], problem: ProblemJson | null = null): void {
    if (reloader.isClosed) return;
    const sorted = [...rows.values()].sort(compare);
    // New rows evict the last ones, so that an open tab does not grow without bound.
    for (const row of sorted.splice(pages * (options.pages?.size ?? Number.POSITIVE_INFINITY))) {
      rows.delete(keyOf(row));
      hasMore = true;
    }
    view.set({ phase, rows: sorted, problem, hasMore });
  }

  /** Reads all pages that were requested so far, so that a reconnect loses no visible row. */
  async function read(): Promise<{ list: T[]; isComplete: boolean }> {
    const list: T[] = [];
    for (let page = 0; page < pages; page++) {
      const last = list.at(-1);
      const next = z.array(schema).parse(await socket.request(options.request, last && options.pages?.behind(last)));
      list.push(...next);
      if (next.length < (options.pages?.size ?? Number.POSITIVE_INFINITY)) return { list, isComplete: true };
    }
    return { list, isComplete: false };
  }

  async function reload(): Promise<void> {
    const isCurrent = reloader.begin();
    early = [];
    try {
      const { list, isComplete } = await read();
      if (!isCurrent()) return;
      hasMore = !isComplete;
      rows.clear();
      for (const row of [...list, ...early]) rows.set(keyOf(row), row);
      early = null;
      show('live');
    } catch (error) {
      if (!isCurrent()) return;
      const problem = asProblem(error, unsupportedFormat(`The grid answered \`${options.request}\``));
      if (!isTransient(problem)) {
        early = null;
        return show('failed', problem);
      }
      // The page's banner reports a lost connection.
      if (problem.code !== UNREACHABLE.code) show(view.get().phase, problem);
      reloader.retrySoon();
    }
  }

  function put(row: T): void {
    rows.set(keyOf(row), row);
    early?.push(row);
    showSoon();
  }

  /** A list that is being loaded may still contain these rows. */
  function drop(keys: ReadonlySet<string>): void {
    if (early !== null) return void reload();
    for (const key of keys) rows.delete(key);
    showSoon();
  }

  function showSoon(): void {
    if (frameDue || view.get().phase === 'loading') return;
    frameDue = true;
    timing.nextFrame(() => {
      frameDue = false;
      const { phase, problem } = view.get();
      show(phase, problem);
    });
  }

  const offEvent = socket.on(options.event, (payload) => {
    const row = schema.safeParse(payload);
    if (row.success && options.isGone?.(row.data)) drop(new Set([keyOf(row.data)]));
    else if (row.success) put(row.data);
    // An invalid row must not leave an outdated one in place, and a reload reports the error. After an upgrade of the coordinator
    // every row may be invalid, so a list that is loading or has failed is not reloaded.
    else if (early === null && view.get().phase !== 'failed') void reload();
  });
  const offGone =
    options.goneEvent === undefined
      ? () => {}
      : socket.on(options.goneEvent, (payload) => {
          const keys = z.array(z.string()).safeParse(payload);
          if (keys.success) drop(new Set(keys.data));
        });
  reloader.follow(socket, () => {
    if (view.get().phase === 'live') show('stale');
  });

  return {
    view,
    put,
    more() {
      pages += 1;
      return reload();
    },
    close() {
      reloader.close();
      offEvent();
      offGone();
    },
  };
}
