import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';

import { type WebSocket, WebSocketServer } from 'ws';

import { ASK } from '#actors/ask-deadlines.ts';
import type { DeviceRef } from '#actors/device/device.protocol.ts';
import { TunnelProtocol } from '#actors/device/tunnel.protocol.ts';
import { LEVEL_HEADER } from '#contract/level.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { GridError, statusOf } from '#runtime/errors.ts';
import { ATTEMPT_ENDED, decodeFrame, type End, MAX_FRAME_BYTES, Transit, TUNNEL_PATH } from '#runtime/tunnel/frames.ts';

import { acceptsLevel, type RefuseClient } from '../access/client-level.ts';
import type { GatewayArgs } from '../context.ts';
import { refuseConnection } from '../http/protocol-errors.ts';
import { authenticate, bearerOf } from '../http/requests.ts';
import { execRefusal, parseSession } from '../rest/exec-routes.ts';

const CHECK_MS = 2_000;
/** A client sends a frame every few seconds. */
const SILENT_MS = 60_000;
/** Only a client that confirms frames which it has not read can exceed this. */
const MAX_BUFFERED_BYTES = 64 * MAX_FRAME_BYTES;

interface TunnelArgs {
  readonly ws: WebSocket;
  readonly device: DeviceRef;
  /** The agent's name for the session. */
  readonly session: string;
  /** Rejects if the key or the session has ended. */
  readonly check: () => Promise<void>;
}

/** Passes the frames of one tunnel between its client and its device. It ends with either of them, or with the client's key. */
const tunnelActor = defineActor({
  protocol: TunnelProtocol,
  start(context, { ws, device, session, check }: TunnelArgs) {
    const transit = new Transit();
    let heardAt = context.clock.now();

    function admits(from: End, bytes: Uint8Array): boolean {
      const frame = decodeFrame(bytes);
      if (frame === null || !transit.admit(from, frame) || ws.bufferedAmount > MAX_BUFFERED_BYTES) ws.terminate();
      return ws.readyState === ws.OPEN;
    }

    device.attachTunnel({ session, client: context.self });
    ws.on('message', (frame: Buffer) => {
      heardAt = context.clock.now();
      if (admits('client', frame)) device.tunnelFrame({ session, frame, client: context.self });
    }).resume();
    context.pipe(new Promise((resolve) => ws.once('close', resolve)), () => context.stop());
    context.watch(device, () => context.stop());
    context.onStop(() => ws.close());
    context.every(CHECK_MS, () => {
      if (context.clock.now() - heardAt > SILENT_MS) return context.stop();
      context.pipe(check(), (result) => {
        // Other errors are the grid's own, and no reason to disconnect.
        if (result.ok || statusOf(result.error) >= 429) return;
        if (statusOf(result.error) === 409) ws.close(ATTEMPT_ENDED);
        context.stop();
      });
    });
    return { fromAgent: (frame) => void (admits('agent', frame) && ws.send(frame)) };
  },
});

export interface TunnelSockets {
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void;
  close(): void;
}

/** The WebSockets of published ports. Only the key that has started a session can open its tunnel. */
export function tunnelSockets({ tenants, deviceService, actors }: GatewayArgs, refuseClient: RefuseClient): TunnelSockets {
  const sockets = new WebSocketServer({ noServer: true, maxPayload: MAX_FRAME_BYTES, perMessageDeflate: false });

  async function upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    const key = bearerOf(request);
    const level = request.headers[LEVEL_HEADER];
    if (!acceptsLevel('socket tunnel', level)) throw await refuseClient({ level, key, headers: request.headers });
    const { device: id, session } = parseSession(request.url?.slice(TUNNEL_PATH.length) ?? '', await authenticate(tenants, key));
    const device = await deviceService.sessionOf(id);
    if (device === null) throw execRefusal('unknown');
    const check = async (): Promise<void> => {
      const [, { refusal }] = await Promise.all([authenticate(tenants, key), device.exec({ session, step: { action: 'keep' } }, ASK)]);
      if (refusal !== undefined) throw execRefusal(refusal);
    };
    await check();
    sockets.handleUpgrade(request, socket, head, (ws) => {
      ws.on('error', () => ws.terminate()).pause();
      actors.spawn({ actor: tunnelActor, restart: 'temporary', args: { ws, device, session, check } });
    });
  }

  return {
    upgrade(request, socket, head) {
      socket.on('error', () => undefined);
      upgrade(request, socket, head).catch((error: unknown) =>
        refuseConnection(socket, error instanceof GridError ? error : execRefusal('offline')),
      );
    },
    close() {
      for (const ws of sockets.clients) ws.terminate();
      sockets.close();
    },
  };
}
