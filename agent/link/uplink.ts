import type { AttemptFailure } from '#agent/attempt/attempt-failure.ts';
import { laneOfReport } from '#contract/agent/agent-lanes.ts';
import type { AgentHello, FromAgent, AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Fence } from '#contract/primitives.ts';
import { Backlog } from '#runtime/link/backlog.ts';
import type { LinkClient } from '#runtime/link/client.ts';

import type { LinkArgs } from './link-args.ts';
import type { LinkContext } from './link.protocol.ts';

/** Messages that may wait for room in the link's window. Reports are exempt. */
const MAX_WAITING = 65_536;
const MAX_REPEATED_STOPS = 64;

export type AttemptName = Pick<AttemptSpec, 'fence' | 'job' | 'shard'>;

/** The agent's end of the link. It passes the link's events to the LinkActor. */
export class Uplink {
  isConnected = false;
  sessionCount = 0;
  readonly link: LinkClient<FromAgent>;
  /** The latest confirmed stops. A new session repeats them once, because the old one may have lost them. */
  #stopped: Fence[] = [];
  readonly #backlog = new Backlog<FromAgent>({ send: (message) => this.link.send(message), lane: laneOfReport, maxMessages: MAX_WAITING });

  constructor({ self }: LinkContext, open: LinkArgs['openLink'], hello: () => AgentHello) {
    this.link = open(
      {
        onOpen: ({ resumed }) => void self.opened({ resumed }),
        onMessage(message) {
          const { promise, resolve } = Promise.withResolvers<void>();
          // This makes the link end the session, so the grid takes back what it sent.
          if (self.message({ message, consumed: resolve }) === 'full') throw new Error(`no capacity for the command ${message.type}`);
          return promise;
        },
        onSuspended: () => void self.suspended(),
        onRefused: (reason, final) => void self.refused({ reason, final }),
        onRoom: () => this.#backlog.flush(),
      },
      hello,
    );
  }

  /** Returns false if the link accepts nothing now. */
  readonly send = (message: FromAgent): boolean => this.#backlog.send(message) === 'accepted';

  /** Sends without the limit of `MAX_WAITING`, because nobody repeats a lost part of a completion or log. Callers limit their own rate. */
  readonly report = (message: FromAgent, taken?: () => void): void => {
    this.#backlog.sendUnbounded(message, taken);
  };

  failed({ fence, job, shard }: AttemptName, { reason, fault, facts, cause: given = { code: 'other' } }: AttemptFailure): void {
    const cause = { ...given, failure: { cause: given.code === 'stale-epoch' ? 'other' : given.code, message: reason, ...facts } } as const;
    this.send({ type: 'attemptFailed', fence, job, shard, reason, ...(fault && { fault }), cause });
  }

  confirmStop(fence: Fence): void {
    this.#stopped = [...this.#stopped, fence].slice(-MAX_REPEATED_STOPS);
    this.report({ type: 'stopped', fence });
  }

  /** A new session has started. */
  restart(): void {
    this.sessionCount += 1;
    this.#backlog.clear();
    for (const fence of this.#stopped.splice(0)) this.report({ type: 'stopped', fence });
  }
}
