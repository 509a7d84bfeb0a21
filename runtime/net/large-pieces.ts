import type { Readable } from 'node:stream';

import { freeBytes } from '../chunks/free-bytes.ts';

const PIECE_BYTES = 1024 ** 2;

/**
 * Reads a body. A socket delivers at most 64 KiB at once, and each piece costs every later stage more than copying it does. So what has
 * arrived in one turn of the event loop becomes one piece. Leaving early pauses the stream, and does not destroy it.
 */
export async function* inLargePieces(stream: Readable): AsyncGenerator<Buffer> {
  const chunks: Buffer[] = [];
  const isFromSocket = stream instanceof process.getBuiltinModule('node:http').IncomingMessage;
  let size = 0;
  let wake = (): void => {};
  let ending: { readonly error: unknown } | undefined;
  const later = (): void => void setImmediate(wake);
  function onData(chunk: Buffer): void {
    if (chunks.push(chunk) === 1) later();
    if ((size += chunk.length) >= PIECE_BYTES) stream.pause();
  }
  const stopWatching = process.getBuiltinModule('node:stream').finished(stream, { writable: false }, (error) => {
    ending = { error };
    wake();
  });
  stream.on('data', onData);
  try {
    for (;;) {
      if (chunks.length === 0) {
        if (ending?.error) throw ending.error;
        if (ending !== undefined) return;
        stream.resume();
        await new Promise<void>((resolve) => (wake = resolve));
        continue;
      }
      const piece = (chunks.length === 1 && chunks[0]) || Buffer.concat(chunks, size);
      if (chunks.length > 1 && isFromSocket) for (const chunk of chunks) freeBytes(chunk);
      chunks.length = size = 0;
      yield piece;
    }
  } finally {
    // Another reader may have begun to drain the stream.
    if (stream.off('data', onData).listenerCount('data') === 0) stream.pause();
    else stream.resume();
    stopWatching();
  }
}
