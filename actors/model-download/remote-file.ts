import { buffer } from 'node:stream/consumers';

import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { download, type RangeRequest } from '#runtime/net/resumable.ts';

import { truncatedDownloadError, type Remote } from './download.ts';
import { get, type HttpSession, retryPolicy } from './http-requests.ts';

/** A file that is read with range requests. Parsers of headers read ever longer prefixes, so the longest one is cached. */
export function remoteFile(session: HttpSession, { url, size }: Remote): ByteFile {
  let prefix: Uint8Array = new Uint8Array();
  const request: RangeRequest = async (range, signal) => (await get(session, url, { range }, signal)).response;
  async function fetchRange(start: number, end: number): Promise<Uint8Array> {
    const bytes = await buffer(download(retryPolicy(session), request, { start, end }));
    if (bytes.length < end - start) throw truncatedDownloadError();
    return bytes;
  }
  return {
    size,
    async *read(first, end) {
      if (end <= first) return;
      if (first <= prefix.length && end > prefix.length) prefix = Buffer.concat([prefix, await fetchRange(prefix.length, end)]);
      yield end <= prefix.length ? prefix.subarray(first, end) : await fetchRange(first, end);
    },
  };
}
