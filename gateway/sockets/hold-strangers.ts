import { type IncomingMessage, ServerResponse } from 'node:http';

import type { Server, Socket } from 'socket.io';

/** One end of socket.io's engine: a WebSocket, or requests one after the other. */
type Session = Socket['conn'];

/** Enough for the protocol handshake and an API key, and little else. */
const STRANGERS_BYTES = 16 * 1024;

/**
 * A socket shows its key in its first message. The engine knows one limit for all messages, which is that for large jobs, and would gather as
 * much for anybody before it looks at a key. So strangers are held to a few KiB below it: by what their socket brings, or their request announces.
 *
 * @returns to be told of each session that has shown a key
 */
export function holdStrangers(engine: Server['engine']): (session: Session) => void {
  const known = new WeakSet<Session>();
  const byId = new Map<string, Session>();
  const byRequest = new WeakMap<IncomingMessage, Session>();

  engine.on('connection', (session: Session) => {
    // Only its first transport has the id, and the key may be known after it has changed to another.
    const { sid } = session.transport;
    byId.set(sid, session);
    byRequest.set(session.request, session);
    session.once('close', () => void byId.delete(sid));
  });

  engine.use((request: IncomingMessage, response: unknown, next: (refusal?: Error) => void) => {
    const { socket, headers } = request;
    const opened = new URL(request.url ?? '/', 'http://grid').searchParams.get('sid');
    const isKnown = (): boolean => {
      const session = opened === null ? byRequest.get(request) : byId.get(opened);
      return session !== undefined && known.has(session);
    };
    // A proxy may leave an `Upgrade` in the head of what is none; then others use the connection after it.
    if (response instanceof ServerResponse) {
      const isSmall = headers['transfer-encoding'] === undefined && Number(headers['content-length'] ?? 0) <= STRANGERS_BYTES;
      return next(isSmall || isKnown() ? undefined : new Error('an unauthenticated client sent too much data'));
    }
    const before = socket.bytesRead;
    socket.on('data', function count() {
      if (isKnown()) socket.off('data', count);
      else if (socket.bytesRead - before > STRANGERS_BYTES) socket.destroy();
    });
    next();
  });

  return (session) => void known.add(session);
}
