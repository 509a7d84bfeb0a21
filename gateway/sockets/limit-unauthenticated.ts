import { type IncomingMessage, ServerResponse } from 'node:http';

import type { Server, Socket } from 'socket.io';

/** A connection of socket.io's engine: a WebSocket, or a sequence of polling requests. */
type Session = Socket['conn'];

/** Enough for the protocol handshake and an API key, and little else. */
const UNAUTHENTICATED_BYTES = 16 * 1024;

/**
 * Limits unauthenticated sockets to a few KiB. A socket sends its key in its first message, but the engine has one size limit for all
 * messages, which must allow large jobs. So the bytes read from a WebSocket, or a request's declared length, are checked here.
 *
 * @returns a function to call for each session that has authenticated
 */
export function limitUnauthenticated(engine: Server['engine']): (session: Session) => void {
  const known = new WeakSet<Session>();
  const byId = new Map<string, Session>();
  const byRequest = new WeakMap<IncomingMessage, Session>();

  engine.on('connection', (session: Session) => {
    // Only the first transport has the id, and the session may authenticate after it has switched to another.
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
    // Decide by the response type: a proxy may leave an `Upgrade` header on a plain request, whose connection others reuse.
    if (response instanceof ServerResponse) {
      const isSmall = headers['transfer-encoding'] === undefined && Number(headers['content-length'] ?? 0) <= UNAUTHENTICATED_BYTES;
      return next(isSmall || isKnown() ? undefined : new Error('an unauthenticated client sent too much data'));
    }
    const before = socket.bytesRead;
    socket.on('data', function count() {
      if (isKnown()) socket.off('data', count);
      else if (socket.bytesRead - before > UNAUTHENTICATED_BYTES) socket.destroy();
    });
    next();
  });

  return (session) => void known.add(session);
}
