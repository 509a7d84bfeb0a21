import { laneOfCommand } from '#contract/agent/agent-lanes.ts';
import type { ToAgent } from '#contract/agent/agent-link.ts';
import { FIXED_COMMANDS } from '#contract/agent/link/greeting.ts';
import { Backlog } from '#runtime/link/backlog.ts';
import type { LinkSession } from '#runtime/link/server-link.ts';

/** How many commands may wait for space in the link's flow-control window, and how long one may wait. */
const MAX_WAITING = 16_384;
const STALLED_MS = 10_000;

export interface DownlinkOptions {
  readonly link: LinkSession<unknown, ToAgent>;
  readonly isOutdated: boolean;
  readonly after: (ms: number, run: () => void) => unknown;
  /** The socket is lost, so the agent cannot read. */
  readonly isSuspended: () => boolean;
}

export interface Downlink {
  /** Sends or queues a message. Returns false if the agent will never receive it. */
  readonly send: (message: ToAgent) => boolean;
  /** Removes a matching message from the queue. Returns whether there was one. */
  remove(wanted: (message: ToAgent) => boolean): boolean;
  /** Whether messages are waiting for the agent to read or to reconnect. */
  isBehind(): boolean;
}

/** The queue of commands for an agent. It closes the link if the agent stops reading, which bounds the queue's memory. */
export function createDownlink({ link, isOutdated, after, isSuspended }: DownlinkOptions): Downlink {
  const backlog = new Backlog<ToAgent>({ send: (message) => link.send(message), lane: laneOfCommand, maxMessages: MAX_WAITING });
  let watched = false;
  link.onRoom(() => backlog.flush());

  function watch(): void {
    const moved = backlog.moved;
    watched = true;
    after(STALLED_MS, () => {
      watched = false;
      if (backlog.size === 0) return;
      if (backlog.moved === moved && !isSuspended()) return link.close('the agent does not keep up');
      watch();
    });
  }

  return {
    send(message) {
      if (isOutdated && !FIXED_COMMANDS.includes(message.type)) return false;
      const admission = backlog.send(message);
      if (admission === 'full') link.close('the agent does not keep up');
      if (backlog.size > 0 && !watched) watch();
      return admission === 'accepted';
    },
    remove: (wanted) => backlog.remove(wanted),
    isBehind: () => backlog.size > 0 || isSuspended(),
  };
}
