import { Socket } from 'node:net';

/**
 * Until the returned function is called, each use of the network is blocked if `blocks` returns true. It hangs instead of failing, because
 * an error could not be told from one of the module's own.
 */
export function blockNetwork(blocks: () => boolean): () => void {
  const { fetch } = globalThis;
  // oxlint-disable-next-line typescript/unbound-method -- they are called on a socket, and put back
  const { connect, write } = Socket.prototype;
  globalThis.fetch = (...args) => (blocks() ? new Promise(() => {}) : fetch(...args));
  Object.assign(Socket.prototype, {
    connect(this: Socket, ...args: Parameters<Socket['connect']>) {
      return blocks() ? Object.assign(this, { connecting: true }) : connect.apply(this, args);
    },
    // The module may have connected while it was loaded. Standard output is a socket too, but has no port.
    write(this: Socket, ...args: Parameters<Socket['write']>) {
      return (this.remotePort !== undefined && blocks()) || write.apply(this, args);
    },
  });
  return () => {
    globalThis.fetch = fetch;
    Object.assign(Socket.prototype, { connect, write });
  };
}
