import type { RawData, WebSocket } from 'ws';

import type { SocketLike } from './socket.ts';

/**
 * A WebSocket of the `ws` library as a link's socket. Set `maxPayload: largestFrame(limits)` and `perMessageDeflate: false` where the
 * WebSocket or its server is made: the first so that no larger message is ever held in memory, the second because compressing small frames
 * costs more than it saves.
 */
export function wsSocket(ws: WebSocket): SocketLike {
  return new WsSocket(ws);
}

/** A class, because a coordinator has thousands of sockets, and closures would take more memory for each. */
class WsSocket implements SocketLike {
  readonly #ws: WebSocket;
  #failure = '';

  constructor(ws: WebSocket) {
    this.#ws = ws;
    ws.binaryType = 'nodebuffer';
    // An error is always followed by 'close', which does not include it. Without a listener it would end the process.
    ws.on('error', (error: NodeJS.ErrnoException) => {
      this.#failure = error.message || (error.code ?? '');
    });
  }

  get bufferedBytes(): number {
    return this.#ws.bufferedAmount;
  }

  send(data: Uint8Array, sent?: () => void): void {
    // A failed send needs no report: the socket closes, and the link sends the message again.
    if (this.#ws.readyState === this.#ws.OPEN) this.#ws.send(data, () => sent?.());
  }

  close(code = 1000, reason = ''): void {
    this.#ws.close(code, Buffer.from(reason).subarray(0, 120));
  }

  abort(): void {
    this.#ws.terminate();
  }

  onMessage(callback: (data: Uint8Array) => void): void {
    this.#ws.on('message', (data: RawData) => callback(bytesOf(data)));
  }

  onClose(callback: (code: number, reason: string) => void): void {
    this.#ws.on('close', (code: number, reason: Buffer) => callback(code, reason.toString() || this.#failure));
  }
}

function bytesOf(data: RawData): Uint8Array {
  if (Array.isArray(data)) return Buffer.concat(data);
  return data instanceof ArrayBuffer ? new Uint8Array(data) : data;
}
