import { roughDuration } from '#contract/data/duration-text.ts';
import type { FollowListener } from '#sdk/client/follow.ts';

import { onOneLine, shown } from './print.ts';

export interface Progress {
  update(text: string): void;
  /** Finishes the line. A later update starts a new one. */
  end(): void;
  /** Erases the line on a terminal, to make room for other output. */
  clear(): void;
}

/** The minimum interval between progress lines when the output is not a terminal. */
const LINE_EVERY_MS = 1000;

/**
 * Shows the progress of long work. On a terminal it rewrites one line. Otherwise it writes at most one line per second, and always the
 * last.
 */
export function createProgress(
  stream: Pick<NodeJS.WriteStream, 'write' | 'isTTY' | 'columns'> = process.stderr,
  now: () => number = () => performance.now(),
): Progress {
  let last = '';
  let isLineUnfinished = false;
  let writtenAt = Number.NEGATIVE_INFINITY;
  const line = (): void => {
    stream.write(`${last}\n`);
    isLineUnfinished = false;
    writtenAt = now();
  };
  return {
    update(given) {
      const text = onOneLine(shown(given));
      // A line that came too early to be written is written when it is repeated.
      if (text === last && (stream.isTTY || !isLineUnfinished)) return;
      last = text;
      isLineUnfinished = true;
      if (stream.isTTY) stream.write(`\r\x1b[2K${text.slice(0, Math.max(20, (stream.columns || 80) - 1))}`);
      else if (now() - writtenAt >= LINE_EVERY_MS) line();
    },
    clear() {
      if (!isLineUnfinished || !stream.isTTY) return;
      stream.write('\r\x1b[2K');
      isLineUnfinished = false;
      last = '';
    },
    end() {
      if (!isLineUnfinished) return;
      if (!stream.isTTY) return line();
      stream.write('\n');
      isLineUnfinished = false;
    },
  };
}

/** Runs `work` with a progress line on stderr, and finishes the line however the work ends. */
export async function withProgress<T>(work: (progress: Progress) => Promise<T>): Promise<T> {
  const progress = createProgress();
  try {
    return await work(progress);
  } finally {
    progress.end();
  }
}

/** A line that has not changed for this long gets the time that it has lasted. */
const HEARTBEAT_SECONDS = 4;
/** After this long the time is given in minutes, so that a long wait does not fill a log. */
const LONG_WAIT_SECONDS = 300;

export interface Heartbeat extends Progress {
  /**
   * @param isTimed false for a line that is not repeated
   * @param everySeconds the interval of the repetition without a terminal
   */
  update(text: string, isTimed?: boolean, everySeconds?: number): void;
  /** As `clear`, but the line returns below the other output. */
  erase(): void;
}

/**
 * As `withProgress`, but the wait is never silent: an unchanged line is repeated with its duration. `first` describes the wait until the
 * first update, and appears only if that takes long. `clear` stops the repetition until the next update.
 */
export async function withHeartbeat<T>(
  first: string | null,
  work: (progress: Heartbeat) => Promise<T>,
  stream: Parameters<typeof createProgress>[0] = process.stderr,
): Promise<T> {
  const progress = createProgress(stream);
  let line: { text: string; since: number; isShown: boolean } | null =
    first === null ? null : { text: first, since: performance.now(), isShown: false };
  let interval = HEARTBEAT_SECONDS;
  function show(): void {
    if (line === null) return;
    const seconds = Math.floor((performance.now() - line.since) / 1000);
    if (seconds < interval) return line.isShown ? progress.update(line.text) : undefined;
    const rounded = stream.isTTY ? seconds : seconds - (seconds % interval);
    const duration = ` (${roughDuration(seconds < LONG_WAIT_SECONDS ? rounded : seconds - (seconds % 60))})`;
    progress.update((stream.isTTY ? line.text.slice(0, (stream.columns || 80) - 1 - duration.length) : line.text) + duration);
  }
  const timer = setInterval(show, 250);
  try {
    return await work({
      update(text, isTimed = true, everySeconds = HEARTBEAT_SECONDS) {
        if (!stream.isTTY) interval = everySeconds;
        if (!isTimed) {
          line = null;
          return progress.update(text);
        }
        if (text !== line?.text) line = { text, since: performance.now(), isShown: true };
        show();
      },
      end: () => progress.end(),
      erase: () => progress.clear(),
      clear() {
        line = null;
        progress.clear();
      },
    });
  } finally {
    clearInterval(timer);
    progress.end();
  }
}

/** The listener for one of the client's `follow` functions that shows each state as a progress line. */
export function listenerOf<State>(progress: Progress, lineOf: (state: State) => string): FollowListener<State> {
  return {
    onProgress: (state) => progress.update(lineOf(state)),
    onUnreachable: () => progress.update('the grid does not answer, trying again ...'),
  };
}
