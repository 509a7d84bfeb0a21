import { isLoopback } from '#runtime/listen-url.ts';
import { listeningSockets } from '#runtime/os/listening-sockets.ts';

import { createHttpClient } from '../http-engine/http-client.ts';
import { processMarker } from './upstream-models.ts';
import { rootOf } from './upstream-traits.ts';

/**
 * Returns a test of whether an upstream has restarted since the test's last call. It knows that of llama-server, and of a server on
 * loopback by its listening socket.
 */
export function watchProcess(url: string, key: string | undefined): (cards: Parameters<typeof processMarker>[1]) => Promise<boolean> {
  let markers: (string | undefined)[] = [];
  return async (cards) => {
    const sockets = isLoopback(url) ? listeningSockets(Number(new URL(url).port || 80)) : [];
    const shown = [await processMarker(createHttpClient(rootOf(url), key), cards), sockets.sort().join() || undefined];
    const earlier = markers;
    markers = shown.map((marker, at) => marker ?? earlier[at]);
    return earlier.some((marker, at) => marker !== undefined && marker !== markers[at]);
  };
}
