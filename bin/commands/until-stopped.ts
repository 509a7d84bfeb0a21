import type { EventEmitter } from 'node:events';

/** One Ctrl-C arrives several times: from the terminal, npm and with-node.js. Signals within this time count as one. */
const REPEAT_SIGNAL_MS = 1_000;

export const STOP_SIGNALS: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK'];

export interface Stopping {
  readonly stopped: Promise<NodeJS.Signals | 'done' | 'failed'>;
  readonly stop: () => void;
  readonly fail: () => void;
}

/**
 * Resolves at the first SIGINT, SIGTERM, SIGHUP or Ctrl-Break on Windows, or when `stop` or `fail` is called. A further signal a second or more later ends the
 * process immediately, unless it is `repeatable`.
 */
export function untilStopped(
  from: Pick<EventEmitter, 'on'> & { exit(code: number): void } = process,
  now: () => number = () => performance.now(),
  signals = STOP_SIGNALS,
  repeatable?: NodeJS.Signals,
): Stopping {
  let resolve: (why: Awaited<Stopping['stopped']>) => void;
  const promise: Stopping['stopped'] = new Promise((settle) => void (resolve = settle));
  let askedAt: number | null = null;
  for (const signal of signals) {
    from.on(signal, () => {
      if (signal !== repeatable && askedAt !== null && now() - askedAt >= REPEAT_SIGNAL_MS) from.exit(130);
      askedAt ??= now();
      resolve(signal);
    });
  }
  return { stopped: promise, stop: () => resolve('done'), fail: () => resolve('failed') };
}
