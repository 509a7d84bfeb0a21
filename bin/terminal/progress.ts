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
  let open = false;
  let writtenAt = Number.NEGATIVE_INFINITY;
  const line = (): void => {
    stream.write(`${last}\n`);
    open = false;
    writtenAt = now();
  };
  return {
    update(given) {
      const text = onOneLine(shown(given));
      // A line that came too early to be written is written when it is repeated.
      if (text === last && (stream.isTTY || !open)) return;
      last = text;
      open = true;
      if (stream.isTTY) stream.write(`\r\x1b[2K${text.slice(0, Math.max(20, (stream.columns || 80) - 1))}`);
      else if (now() - writtenAt >= LINE_EVERY_MS) line();
    },
    clear() {
      if (!open || !stream.isTTY) return;
      stream.write('\r\x1b[2K');
      [open, last] = [false, ''];
    },
    end() {
      if (!open) return;
      if (!stream.isTTY) return line();
      stream.write('\n');
      open = false;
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

/** Runs one of the client's `follow` functions and shows each state that it reports as a progress line. */
export function showFollowing<State, Result = State>(
  lineOf: (state: State) => string,
  start: (listener: FollowListener<State>) => Promise<Result>,
): Promise<Result> {
  return withProgress((progress) =>
    start({
      onProgress: (state) => progress.update(lineOf(state)),
      onUnreachable: () => progress.update('the grid does not answer, trying again ...'),
    }),
  );
}
