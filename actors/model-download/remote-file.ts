import { type ByteFile, readRange } from '#contract/gguf/gguf-writer.ts';

import type { Remote } from './download.ts';
import { get, type HttpSession, withRetries } from './http-session.ts';

/** A file that is read with range requests. Parsers of headers read ever longer prefixes, so the longest one is cached. */
export function remoteFile(session: HttpSession, { url, size }: Remote): ByteFile {
  let prefix: Uint8Array = new Uint8Array();
  const fetchRange = (first: number, end: number): Promise<Uint8Array> =>
    withRetries(session, async (attempt) => {
      const { response } = await get(session, url, { range: `bytes=${first}-${end - 1}` }, attempt.signal);
      async function* read(): AsyncGenerator<Uint8Array> {
        // A server without range support sends the file from its start.
        let at = response.status === 206 ? first : 0;
        for await (const chunk of response.body ?? []) {
          attempt.progressed();
          yield chunk.subarray(Math.max(0, first - at), end - at);
          if ((at += chunk.length) >= end) return;
        }
        throw new Error('the connection ended too early');
      }
      return readRange({ size, read }, first, end);
    });
  return {
    size,
    async *read(first, end) {
      if (end <= first) return;
      if (first <= prefix.length && end > prefix.length) prefix = Buffer.concat([prefix, await fetchRange(prefix.length, end)]);
      yield end <= prefix.length ? prefix.subarray(first, end) : await fetchRange(first, end);
    },
  };
}
