/**
 * The transport below the link: an ordered pipe of binary messages. `ws-socket.ts` implements it with a WebSocket, and tests with a
 * simulated network.
 *
 * A socket delivers each message whole and in order, or it closes. It may also become half-open, which the link detects with its own pings.
 * `onMessage` and `onClose` are each called once, in the event-loop iteration in which the socket is handed over.
 */
export interface SocketLike {
  /**
   * Never throws; a closed socket discards the bytes. `sent` is called at most once, when the caller may reuse the bytes. A socket that
   * keeps them does not call it.
   */
  send(data: Uint8Array, sent?: () => void): void;
  /** Orderly close. The other side gets what was sent before it. */
  close(code?: number, reason?: string): void;
  /** Drops the socket without a closing handshake, for unresponsive peers. If it is missing, `close` is used. */
  abort?(): void;
  onMessage(callback: (data: Uint8Array) => void): void;
  /** Called once, whichever side closed. `reason` is the peer's reason, or else the local error. */
  onClose(callback: (code: number, reason: string) => void): void;
  /** Bytes handed to `send` that the operating system has not taken yet. */
  readonly bufferedBytes: number;
}

/** WebSocket close codes that the link uses (RFC 6455 section 7.4). */
export const CLOSE = { normal: 1000, goingAway: 1001, violation: 1002, refused: 1008, tryLater: 1013 } as const;
