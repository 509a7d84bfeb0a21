import { once } from 'node:events';
import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';

/** Headers that belong to one connection (RFC 9110, section 7.6.1), and `expect`, which Node has already answered. */
const HOP_BY_HOP = ['connection', 'proxy-connection', 'keep-alive', 'te', 'trailer', 'transfer-encoding', 'upgrade', 'expect'];
const PROXY_HEADERS = ['proxy-authorization', 'proxy-authenticate'];

export function endToEndHeaders({ headers }: IncomingMessage): Record<string, string | string[]> {
  const named = (headers.connection ?? '').split(',').map((name) => name.trim().toLowerCase());
  const dropped = new Set([...HOP_BY_HOP, ...PROXY_HEADERS, ...named]);
  return Object.fromEntries(
    Object.entries(headers).flatMap(([name, value]) => (value === undefined || dropped.has(name) ? [] : [[name, value]])),
  );
}

/** How the body of a request is delimited. Node would send the body of a GET without either header, and the server would take it for a request. */
export function framingHeaders({ headers }: IncomingMessage): Record<string, string> {
  if (headers['transfer-encoding'] !== undefined) return { 'transfer-encoding': 'chunked' };
  return headers['content-length'] === undefined ? {} : { 'content-length': headers['content-length'] };
}

/**
 * Streams a request's body to `outgoing`, and the response back as it arrives. A client that disconnects cancels `outgoing`.
 *
 * @param through transforms or observes the response's body on its way to the client
 * @returns false if `accepts` has declined the response, of which the client then gets nothing
 * @throws if no response has begun
 */
export async function relayRequest(
  body: Readable,
  outgoing: ClientRequest,
  response: ServerResponse,
  accepts = (_reply: IncomingMessage): boolean => true,
  through?: (bytes: AsyncIterable<Uint8Array>) => AsyncIterable<Uint8Array>,
): Promise<boolean> {
  response.once('close', () => outgoing.destroy());
  // An error after the response has begun also ends the pipeline below.
  outgoing.on('error', () => undefined);
  // Node closes the request without an error if the server switches protocols.
  const closed = once(outgoing, 'close').then(() => Promise.reject(new Error('the connection was closed')));
  body.pipe(outgoing);
  const [reply] = (await Promise.race([once(outgoing, 'response'), closed])) as [IncomingMessage];
  if (!accepts(reply)) return false;
  response.writeHead(reply.statusCode ?? 502, endToEndHeaders(reply)).flushHeaders();
  await pipeline(through?.(reply) ?? reply, response).catch(() => undefined);
  return true;
}
