import type { FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import type { LinkSession } from '#runtime/link/server-link.ts';

/** The link events that a session's actor receives. */
export interface LinkListener {
  /** Resolves when the message is consumed. Until then it occupies the agent's flow-control window. */
  message(message: FromAgent): Promise<void>;
  suspended(): void;
  resumed(): void;
  closed(reason: string): void;
}

/** A link session whose actor is still starting. Events are buffered in order meanwhile. */
export interface BufferedLink {
  readonly link: LinkSession<unknown, ToAgent>;
  /** Delivers the buffered events and all later ones. Call it once. */
  attach(listener: LinkListener): void;
}

/** Must be called in the same event-loop iteration in which the link opened, because the link does not buffer events for later listeners. */
export function bufferLink(link: LinkSession<FromAgent | null, ToAgent>): BufferedLink {
  let waiting: ((listener: LinkListener) => void)[] = [];
  let attached: LinkListener | null = null;

  function notify(event: (listener: LinkListener) => void): void {
    if (attached === null) waiting.push(event);
    else event(attached);
  }
  link.onMessage((message) => {
    if (message === null) return;
    if (attached !== null) return attached.message(message);
    const { promise, resolve } = Promise.withResolvers<void>();
    waiting.push((l) => void l.message(message).then(resolve));
    return promise;
  });
  link.onSuspended(() => notify((l) => l.suspended()));
  link.onResumed(() => notify((l) => l.resumed()));
  link.onClosed((reason) => notify((l) => l.closed(reason)));

  return {
    link,
    attach(listener) {
      attached = listener;
      for (const event of waiting) event(listener);
      waiting = [];
    },
  };
}
