import type { Cancellable, Host } from '#runtime/actor/host.ts';

/** The interval between pings: a third of the time after which the agent's watchdog gives up on a silent engine. */
const PING_MS = 20_000;
/** Ollama allows a model this long to load. */
const MAX_SILENCE_MS = 300_000;

export interface PingedServer {
  readonly host: Pick<Host, 'clock' | 'scheduler'>;
  /** Resolves if the server responds to a cheap request. */
  readonly ping: (signal: AbortSignal) => Promise<unknown>;
  /** Default: always. */
  readonly mayBeSilent?: () => boolean;
  /** While the request may be in the server's queue: the time of the last output for any request. */
  readonly queueMovedAt?: () => number;
}

/**
 * Runs a request on a server that sends nothing while it loads a model, reads a prompt or collects a tool call. For five minutes after the
 * last event of the request, a successful ping counts as a sign of life. A frozen server still trips the watchdog in the usual time.
 */
export async function tolerateSilence<Work extends { readonly onProgress: () => void }, Result>(
  { host: { clock, scheduler }, ping, mayBeSilent, queueMovedAt }: PingedServer,
  work: Work,
  run: (work: Work) => Promise<Result>,
): Promise<Result> {
  let lastProgressAt = clock.now();
  let finished: AbortController | undefined;
  let timer: Cancellable = scheduler.after(PING_MS, check);

  function check(): void {
    timer = scheduler.after(PING_MS, check);
    const silence = clock.now() - lastProgressAt;
    const isOverdue = clock.now() - Math.max(lastProgressAt, queueMovedAt?.() ?? 0) >= MAX_SILENCE_MS;
    if (silence < PING_MS / 2 || isOverdue || mayBeSilent?.() === false) return;
    finished ??= new AbortController();
    ping(finished.signal).then(work.onProgress, () => {});
  }

  function onProgress(): void {
    lastProgressAt = clock.now();
    work.onProgress();
  }

  try {
    return await run({ ...work, onProgress });
  } finally {
    timer.cancel();
    finished?.abort();
  }
}
