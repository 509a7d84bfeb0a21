import { createSource, type Source } from './source.ts';
import type { Timing } from './timing.ts';

export interface LiveView<T> {
  readonly view: Source<T>;
  close(): void;
}

/** How long a view stays open after its last subscriber leaves: the next page may need it, and takes a moment to load. */
const LINGER_MS = 2_000;

/**
 * A live view that is open only while it has subscribers, for feeds that are expensive on a large grid. Otherwise its value is `closed`.
 */
export function onDemand<T>(timing: Timing, closed: T, open: () => LiveView<T>): LiveView<T> {
  const value = createSource(closed);
  let opened: LiveView<T> | null = null;
  let subscribers = 0;
  let cancelClose = (): void => {};

  function close(): void {
    cancelClose();
    opened?.close();
    opened = null;
    value.set(closed);
  }

  function subscribe(changed: () => void): () => void {
    cancelClose();
    subscribers += 1;
    if (opened === null) {
      const { view } = (opened = open());
      view.subscribe(() => value.set(view.get()));
    }
    const unsubscribe = value.subscribe(changed);
    return () => {
      unsubscribe();
      if (--subscribers === 0 && opened !== null) cancelClose = timing.after(LINGER_MS, close);
    };
  }

  return { view: { get: () => value.get(), subscribe }, close };
}
