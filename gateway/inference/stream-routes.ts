import { whenClosed } from '#gateway/http/requests.ts';
import type { Serve } from '#gateway/http/router.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import type { StreamingContext } from './completion.ts';
import { KEEP_ALIVE_MS, MAX_UNREAD_BYTES, SSE_KEEP_ALIVE } from './event-stream.ts';
import { writeHead } from './http-reply.ts';
import { type KeptStream, POSITION } from './kept-streams.ts';

/** The limit per stream. A client that reconnects may leave dead connections behind. */
export const MAX_STREAM_READERS = 8;
const LAST_EVENT = /^(?<id>[\w-]{1,100}):(?<position>[\d.]+)$/;

/** `GET /v1/streams/:id`: the rest of a resumable stream, after the event given by `Last-Event-ID` or `?from=`. */
export function streamRoutes(serve: Serve, { args, streams }: StreamingContext): void {
  const open = new WeakMap<KeptStream, number>();

  serve('GET /v1/streams/:id', async ({ params: { id }, query: { from }, by, request, reply }) => {
    const stream = await streams.awaited(id, by.keyId);
    if (stream === null) {
      throw new GridError('NOT_FOUND', `There is no stream '${id}' any more.`, { path: 'id', fix: 'Send the request again.' });
    }
    const last = LAST_EVENT.exec(String(request.headers['last-event-id'] ?? ''))?.groups;
    const seen = from ?? (last?.['id'] === id ? last['position'] : undefined) ?? '0';
    const after = POSITION.test(seen) ? seen.split('.').map(Number) : [];
    const { raw } = reply;
    const readers = open.get(stream) ?? 0;
    // Each reader may hold much of the stream in memory.
    if (readers >= MAX_STREAM_READERS)
      throw new GridError('BUSY', `${readers} connections are already reading this stream, the limit.`, { fix: 'Close one of them.' });
    open.set(stream, readers + 1);
    writeHead(reply, { 'content-type': 'text/event-stream; charset=utf-8', 'cache-control': 'no-cache' }, null);
    // The next event may take long, and proxies close idle connections.
    let heartbeat: Cancellable | undefined;
    const keepAlive = (): void => {
      raw.write(SSE_KEEP_ALIVE);
      heartbeat = args.host.scheduler.after(KEEP_ALIVE_MS, keepAlive);
    };
    keepAlive();
    const stop = stream.listen(after, {
      event(text) {
        raw.write(text);
        if (raw.writableLength > MAX_UNREAD_BYTES) raw.destroy();
      },
      ended() {
        heartbeat?.cancel();
        raw.end();
      },
    });
    whenClosed(raw, () => {
      heartbeat?.cancel();
      stop();
      open.set(stream, (open.get(stream) ?? 1) - 1);
    });
    return reply;
  });
}
