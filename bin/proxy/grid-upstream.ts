import { once } from 'node:events';
import { type ClientRequest, type IncomingMessage, request as httpRequest, type RequestOptions, type ServerResponse } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';

import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import { GridError } from '#runtime/errors.ts';
import { keptAlive } from '#runtime/net/keep-alive.ts';
import { tlsProblem } from '#runtime/net/pin.ts';
import { pinnedAgent, pinOrigins } from '#runtime/net/pinned.ts';
import { relayRequest } from '#runtime/net/relay-request.ts';
import { trustAuthoritiesOf } from '#runtime/net/system-authorities.ts';
import { Coordinators } from '#sdk/client/coordinators.ts';
import type { Connection } from '#sdk/client/credentials.ts';
import { checkGridUrls, TIMERS } from '#sdk/client/grid-client.ts';

/** Sends the proxy's requests to the grid, with the user's key. */
export class GridUpstream {
  readonly #connection: () => Connection & { readonly url: string };
  #coordinators: Coordinators | undefined;

  /** @param connection called for each request, so that `corpgrid login` and `logout` take effect at once */
  constructor(connection: () => Connection & { readonly url: string }) {
    this.#connection = connection;
  }

  /**
   * Relays one request and its response. Another coordinator gets it if there is no connection, or a standby refuses a body in memory.
   *
   * @throws GridError UNAUTHENTICATED or UNREACHABLE
   */
  async relay(
    options: Pick<RequestOptions, 'method' | 'path'>,
    headers: Readonly<Record<string, unknown>>,
    body: Buffer | Readable,
    response: ServerResponse,
  ): Promise<void> {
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
    const isStream = body instanceof Readable;
    // A stream cannot be repeated after a refusal.
    if (isStream) await coordinators.leaveIfUnready(coordinators.current);
    let problem: GridError | undefined;
    const untried = new Set([coordinators.current, ...urls]);
    for (const origin of untried) {
      untried.delete(origin);
      const url = new URL(origin);
      const send = url.protocol === 'https:' ? httpsRequest : httpRequest;
      const request = send(url, { ...options, headers: { ...headers, authorization: `Bearer ${key}` }, agent: pinnedAgent(url) });
      try {
        await connected(request, (giveUp) => coordinators.watch(origin, untried.size > 0, giveUp));
      } catch (error) {
        problem ??= tlsProblem(error, origin) ?? undefined;
        continue;
      }
      if (response.destroyed) return void request.destroy();
      coordinators.current = origin;
      const bytesRead = (): number => request.socket?.bytesRead ?? 0;
      const watch = coordinators.watch(origin, false, () => request.destroy(), bytesRead);
      request.once('close', () => watch.cancel());
      const accepts = (reply: IncomingMessage): boolean => {
        if (STANDBY_HEADER in reply.headers && !isStream && untried.size > 0) return false;
        if ((reply.statusCode ?? 0) >= 502) void coordinators.leaveIfUnready(origin);
        return true;
      };
      const broken = async (cause: unknown): Promise<never> => {
        if (!response.destroyed) await coordinators.leaveIfUnready(origin);
        throw new GridError('UNREACHABLE', 'The connection to the grid broke before it responded.', { fix: 'Try again.', cause });
      };
      if (await relayRequest(isStream ? body : Readable.from([body]), request, response, accepts).catch(broken)) return;
      request.destroy();
    }
    throw new GridError('UNREACHABLE', problem?.message ?? `No grid answers at ${urls.join(' or ')}.`, {
      fix: problem?.fix ?? 'Check the network, and that the coordinator runs.',
    });
  }
}

const CONNECT_MS = 10_000;

async function connected(request: ClientRequest, watch: (giveUp: () => void) => { cancel(): void }): Promise<void> {
  request.on('error', () => undefined);
  const left = new AbortController();
  const { signal } = left;
  const timers = [watch(() => left.abort()), TIMERS.after(CONNECT_MS, () => left.abort())];
  try {
    const [socket] = (await once(request, 'socket', { signal })) as [Socket];
    if (socket.connecting) await once(socket, 'encrypted' in socket ? 'secureConnect' : 'connect', { signal });
    keptAlive(socket);
  } catch (error) {
    request.destroy();
    throw error;
  } finally {
    for (const timer of timers) timer.cancel();
  }
}
