import type { IncomingMessage, Server } from 'node:http';
import type { Duplex } from 'node:stream';

import { type WebSocket, WebSocketServer } from 'ws';

import { bufferLink } from '#actors/device/buffered-link.ts';
import { laneOfCommand } from '#contract/agent/agent-lanes.ts';
import { GRID_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { readFromAgent } from '#contract/agent/agent-link-readers.ts';
import type { FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import { isOutdated, readFromOutdatedAgent, readHello } from '#contract/agent/link/greeting.ts';
import { findUnstorableText } from '#contract/unstorable-text.ts';
import { GridError } from '#runtime/errors.ts';
import { largestFrame } from '#runtime/link/limits.ts';
import { createLinkServer } from '#runtime/link/server.ts';
import type { SocketLike } from '#runtime/link/socket.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';
import { TUNNEL_PATH } from '#runtime/tunnel/frames.ts';

import type { RefuseClient } from '../access/client-level.ts';
import type { GatewayArgs } from '../context.ts';
import { refuseConnection } from '../http/protocol-errors.ts';
import { isRemote } from '../http/requests.ts';
import { burstGate } from './burst-gate.ts';
import { tunnelSockets } from './tunnel-socket.ts';

const AGENT_PATH = '/agent';
/** Other coordinators; see runtime/cluster. */
const PEER_PATH = '/peer';
/** socket.io handles its own upgrades. */
const SOCKET_IO_PATH = '/socket.io/';
const MAX_PAYLOAD = largestFrame();
/**
 * Node accepts one connection per iteration of the event loop, so a reconnecting fleet arrives one agent at a time. Handshakes within this time
 * continue together, and share the store's statements that look devices up and open their sessions.
 */
const HANDSHAKE_BATCH_MS = 50;
const BUSY = new GridError('UNREACHABLE', 'the coordinator cannot accept an agent now', { fix: 'try again' });
const NO_UPGRADE = new GridError('BAD_REQUEST', 'this address supports no protocol upgrade', {
  fix: 'use HTTP/1.1 without an Upgrade header',
});

/** The agent endpoint: a WebSocket that starts with a mutual challenge and then carries the link. */
export function openAgentSocket(server: Server, args: GatewayArgs, refuseClient: RefuseClient): { close(): Promise<void> } {
  const { services, host, devices, cluster, acceptPeer } = args;
  const tunnels = tunnelSockets(args, refuseClient);
  const sockets = new WebSocketServer({ noServer: true, maxPayload: MAX_PAYLOAD, perMessageDeflate: false });
  sockets.on('wsClientError', ({ message }, socket) => refuseConnection(socket, new GridError('BAD_REQUEST', message)));
  const remoteAgents = new WeakSet<WebSocket>();
  const plainSockets = new WeakSet<SocketLike>();
  const nextBatch = burstGate(host, HANDSHAKE_BATCH_MS);
  /** The devices whose newest session is that of an outdated agent. */
  const outdated = new Set<string>();
  const link = createLinkServer<FromAgent | null, ToAgent>({
    host,
    key: services.key,
    decode: (raw, device) => (outdated.has(device) ? readFromOutdatedAgent(raw) : readFromAgent(raw)),
    lane: laneOfCommand,
    limits: GRID_LINK_LIMITS,
    async authenticate(peer) {
      await nextBatch();
      const device = await services.store.findDevice(peer);
      if (device === null || device.state === 'revoked') return { refuse: 'the device is unknown or revoked' };
      if (device.retired) return { refuse: 'the temporary device has retired' };
      return { publicKey: device.publicKey };
    },
    onFault: (device, error) =>
      services.log.warn({ device, error }, 'agent session failed: a protocol violation, or an error in a message handler'),
    onRefused: (device, reason) => services.log.info({ device, reason }, 'agent refused'),
    onSession(session, payload, socket) {
      if (plainSockets.has(socket)) args.onPlainDevice?.(session.peer);
      const hello = readHello(payload);
      if (!hello.success) {
        services.log.warn({ device: session.peer, error: hello.error }, 'hello refused');
        return session.close("the agent's handshake is incompatible with this coordinator: run the same version of CorpGrid on both");
      }
      // Sessions are stored in batches, so text that PostgreSQL refuses would also fail those of other devices.
      const field = findUnstorableText(hello.data.capabilities)?.join('.');
      if (field !== undefined) {
        services.log.warn({ device: session.peer, field }, 'hello refused');
        return session.close('the hello contains U+0000 or invalid Unicode');
      }
      if (isOutdated(hello.data.capabilities)) outdated.add(session.peer);
      else outdated.delete(session.peer);
      // Without the copy, each decoded string would keep the text of the whole hello in memory.
      devices.opened({ session: bufferLink(session), hello: structuredClone(hello.data) });
    },
  });

  function upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    // Use the raw URL, as socket.io does. Any client may send an invalid URL, for which `new URL` would throw.
    const [pathname] = (request.url ?? '').split('?', 1);
    if (pathname?.startsWith(SOCKET_IO_PATH) === true) return;
    if (pathname?.startsWith(TUNNEL_PATH) === true) return tunnels.upgrade(request, socket, head);
    // An unhandled upgrade would keep its socket open and block the server's shutdown for ever.
    if (pathname === PEER_PATH && acceptPeer !== undefined) {
      return sockets.handleUpgrade(request, socket, head, (ws) => acceptPeer(wsSocket(ws)));
    }
    if (pathname !== AGENT_PATH) return refuseConnection(socket, NO_UPGRADE);
    if (closing) return void socket.destroy();
    const contact = isRemote(request) ? cluster?.contact : undefined;
    contact?.note();
    // Opening a WebSocket only to close it would take the time that the running handshakes need.
    if (cluster?.standby || !link.canAccept()) return refuseConnection(socket, BUSY);
    // Send the upgrade response and the challenge in one packet, which matters when a whole fleet reconnects.
    socket.cork();
    sockets.handleUpgrade(request, socket, head, (ws) => {
      if (contact !== undefined) remoteAgents.add(ws.on('message', contact.note).on('pong', contact.note));
      const accepted = wsSocket(ws);
      if (args.tls === undefined && isRemote(request)) plainSockets.add(accepted);
      link.accept(accepted);
    });
    socket.uncork();
  }
  let closing = false;
  server.on('upgrade', upgrade);
  cluster?.onStandby(() => link.endSessions('this coordinator is on standby'));
  cluster?.contact.prompts.push(() => sockets.clients.forEach((ws) => remoteAgents.has(ws) && ws.ping()));

  return {
    async close() {
      closing = true;
      tunnels.close();
      await link.close();
      for (const ws of sockets.clients) ws.terminate();
      sockets.close();
    },
  };
}
