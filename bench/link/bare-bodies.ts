import { type RawData, WebSocket } from 'ws';

import { BODY_BYTES, whenUrgent } from './end.ts';
import { monotonicMs } from './envelope.ts';

/**
 * The baseline for the link's control lane. The same bodies go over a bare WebSocket, with the same piece size and window, and the urgent
 * messages have a second WebSocket. Nothing waits behind a body there, so it shows only the delays of the machine: two event loops, their
 * garbage collections and other load.
 */
const PIECE_BYTES = 64 * 1024;
const PIECES_IN_FLIGHT = 4;

export interface BareEnd {
  urge(ms: number): Promise<void>;
  /** How long each urgent message took, since the last call. */
  delays(): readonly number[];
}

/** Either end of the two sockets. Each piece is acknowledged with an empty frame. */
export function createBareEnd(bodies: WebSocket, urgent: WebSocket): BareEnd {
  let delaysMs: number[] = [];
  let body = new Uint8Array(BODY_BYTES);
  let filled = 0;
  const flight = { pieces: 0, heard: (): void => undefined };

  bodies.on('message', (data: RawData) => {
    const piece = data as Buffer;
    if (piece.length === 0) {
      flight.pieces -= 1;
      return flight.heard();
    }
    body.set(piece, filled);
    filled += piece.length;
    if (filled === BODY_BYTES) {
      body = new Uint8Array(BODY_BYTES);
      filled = 0;
    }
    bodies.send(Buffer.alloc(0));
  });
  urgent.on('message', (data: RawData) => void delaysMs.push(monotonicMs() - Number((data as Buffer).toString())));

  const hearing = (): Promise<void> => new Promise((resolve) => (flight.heard = resolve));

  return {
    async urge(ms) {
      const whole = Buffer.alloc(BODY_BYTES, 7);
      const urging = whenUrgent((dueMs) => urgent.send(String(dueMs)));
      for (const end = performance.now() + ms; performance.now() < end;) {
        for (let at = 0; at < BODY_BYTES; at += PIECE_BYTES) {
          while (flight.pieces === PIECES_IN_FLIGHT) await hearing();
          flight.pieces += 1;
          bodies.send(whole.subarray(at, at + PIECE_BYTES));
        }
      }
      clearInterval(urging);
      while (flight.pieces > 0) await hearing();
    },
    delays() {
      const answer = delaysMs;
      delaysMs = [];
      return answer;
    },
  };
}
