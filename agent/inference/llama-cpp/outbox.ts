import type { Host } from '#runtime/actor/host.ts';

import type { FromHost } from '../host-protocol.ts';

/**
 * Returns the function with which the engine's thread sends its messages, in order. A completion's output waits for two iterations of the
 * event loop, or for a message of another kind. By then a busy engine has usually begun its next batch, so it does not wait for the
 * sending, and the tokens of all streams wake each process on their way only once.
 */
export function createOutbox({ scheduler }: Pick<Host, 'scheduler'>, send: (messages: FromHost[]) => void): (message: FromHost) => void {
  const waiting: FromHost[] = [];
  function flush(): void {
    if (waiting.length > 0) send(waiting.splice(0));
  }
  return (message) => {
    waiting.push(message);
    if (message.type !== 'tokens' && message.type !== 'ending') flush();
    else if (waiting.length === 1) scheduler.yieldThen(() => scheduler.yieldThen(flush));
  };
}
