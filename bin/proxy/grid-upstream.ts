import { once } from 'node:events';
import { type ClientRequest, request as httpRequest, type RequestOptions } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { Socket } from 'node:net';

import { GridError } from '#runtime/errors.ts';
import { tlsProblem } from '#runtime/net/pin.ts';
import { pinnedAgent, pinOrigins } from '#runtime/net/pinned.ts';
import { trustAuthoritiesOf } from '#runtime/net/system-authorities.ts';
import { Coordinators } from '#sdk/client/coordinators.ts';
import type { Connection } from '#sdk/client/credentials.ts';
import { checkGridUrls, TIMERS } from '#sdk/client/grid-client.ts';

/** Opens the proxy's requests to the grid, with the user's key. */
export class GridUpstream {
  readonly #connection: () => Connection & { readonly url: string };
  #coordinators: Coordinators | undefined;

  /** @param connection called for each request, so that `corpgrid login` and `logout` take effect at once */
  constructor(connection: () => Connection & { readonly url: string }) {
    this.#connection = connection;
  }

  /**
   * Returns a connected request of which nothing has been sent. Until then another coordinator can be tried without keeping the body.
   *
   * @throws GridError UNAUTHENTICATED or UNREACHABLE
   */
  async open(options: Pick<RequestOptions, 'method' | 'path'>, headers: Readonly<Record<string, unknown>>): Promise<ClientRequest> {
    const connection = this.#connection();
    const { key, pin } = connection;
    if (key === undefined)
      throw new GridError('UNAUTHENTICATED', `The user of the proxy has logged out of ${connection.url}.`, {
        fix: 'Run `corpgrid login` with this URL, or restart the proxy to use another grid.',
      });
    const urls = checkGridUrls(connection.url);
    pinOrigins(urls, pin);
    trustAuthoritiesOf(connection);
    if (this.#coordinators?.urls.join() !== urls.join()) this.#coordinators = new Coordinators(urls, TIMERS);
    const coordinators = this.#coordinators;
    // The body is not kept, so the request cannot be repeated after a refusal.
    await coordinators.leaveIfUnready(coordinators.current);
    let problem: GridError | undefined;
    for (const origin of new Set([coordinators.current, ...urls])) {
      const url = new URL(origin);
      const send = url.protocol === 'https:' ? httpsRequest : httpRequest;
      const request = send(url, { ...options, headers: { ...headers, authorization: `Bearer ${key}` }, agent: pinnedAgent(url) });
      try {
        await connected(request);
        coordinators.current = origin;
        const bytesRead = (): number => request.socket?.bytesRead ?? 0;
        const watch = coordinators.watch(origin, false, () => request.destroy(), bytesRead);
        return request.once('close', () => watch.cancel());
      } catch (error) {
        problem ??= tlsProblem(error, origin) ?? undefined;
      }
    }
    throw new GridError('UNREACHABLE', problem?.message ?? `No grid answers at ${urls.join(' or ')}.`, {
      fix: problem?.fix ?? 'Check the network, and that the coordinator runs.',
    });
  }
}

const CONNECT_MS = 10_000;

async function connected(request: ClientRequest): Promise<void> {
  request.on('error', () => undefined);
  const signal = AbortSignal.timeout(CONNECT_MS);
  try {
    const [socket] = (await once(request, 'socket', { signal })) as [Socket];
    if (socket.connecting) await once(socket, 'encrypted' in socket ? 'secureConnect' : 'connect', { signal });
  } catch (error) {
    request.destroy();
    throw error;
  }
}
