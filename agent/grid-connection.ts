import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Membership } from '#agent/state/enrol.ts';
import { localNetworkHint } from '#agent/link/local-network.ts';
import type { LinkArgs } from '#agent/link/link-args.ts';
import { laneOfReport } from '#contract/agent/agent-lanes.ts';
import { AGENT_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { readToAgent } from '#contract/agent/agent-link-readers.ts';
import type { ToAgent, FromAgent } from '#contract/agent/agent-link.ts';
import type { Host } from '#runtime/actor/host.ts';
import { messageOf } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import { largestFrame } from '#runtime/link/limits.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';
import { openWebSocket } from '#runtime/net/open-web-socket.ts';
import { viaProxy } from '#runtime/net/proxy.ts';
import type { Log } from '#runtime/observe/log.ts';

import { coordinatorsOf } from './grid-membership.ts';

const MAX_PAYLOAD = largestFrame();

interface GridConnection {
  /** The address of the coordinator that last responded. */
  readonly url: () => string;
  readonly hasConnected: () => boolean;
  readonly transfer: () => Omit<Transfer, 'signal'>;
  readonly openLink: LinkArgs['openLink'];
}

/** How the agent reaches the coordinators of its grid. */
export function gridConnection(membership: Membership, key: KeyPair, host: Host, log: Log): GridConnection {
  const addresses = coordinatorsOf(membership);
  let hasConnected = false;
  /** The connection errors since the last successful connection. Each is logged only once, however often the agent retries. */
  const loggedProblems = new Set<string>();
  return {
    url: () => addresses.current(),
    hasConnected: () => hasConnected,
    transfer: () => ({ gridUrl: addresses.current(), after: (ms, run) => host.scheduler.after(ms, run), random: () => host.random() }),
    openLink: (events, hello) =>
      createLinkClient<ToAgent, FromAgent>({
        host,
        connect: () => wsSocket(openWebSocket(addresses.next(), { perMessageDeflate: false, maxPayload: MAX_PAYLOAD })),
        peer: membership.device,
        key,
        serverKey: membership.gridKey,
        hello,
        decode: readToAgent,
        lane: laneOfReport,
        limits: AGENT_LINK_LIMITS,
        ...events,
        onOpen(how) {
          hasConnected = true;
          addresses.markConnected();
          loggedProblems.clear();
          events.onOpen(how);
        },
        onSuspended(reason) {
          // A coordinator that has gone silent would let the next handshake time out too, so try another one.
          if (reason === 'silent') addresses.skipCurrent();
          events.onSuspended?.(reason);
        },
        onUnreachable(error) {
          const reason = messageOf(error) + viaProxy(addresses.current());
          if (!loggedProblems.has(reason))
            log.warn({ reason: reason + localNetworkHint(reason) }, 'the grid cannot be reached, trying again');
          loggedProblems.add(reason);
        },
        onFault: (error) => log.warn({ error }, 'the connection to the grid had an error'),
      }),
  };
}
