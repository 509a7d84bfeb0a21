import type { IncomingHttpHeaders } from 'node:http';

import type { FastifyInstance } from 'fastify';

import { ASK } from '#actors/ask-deadlines.ts';
import { type CliSource, loginLines } from '#contract/agent/join-line.ts';
import { LEVEL, LEVEL_HEADER } from '#contract/level.ts';
import { NO_KEY } from '#contract/routes/route.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { bearerOf, problemOf } from '../http/requests.ts';
import { routeNameOf } from '../http/router.ts';
import { ACTIONS } from './actions.ts';
import { pinsOf } from './grid-pins.ts';
import { denial } from './permissions.ts';

/** What a request or a socket's handshake says about its client. */
interface Client {
  readonly level: unknown;
  readonly key: string | undefined;
  readonly headers: IncomingHttpHeaders;
}

/** Creates the error CLIENT_OUTDATED, whose message ends with what installs this coordinator's version of the client. */
export type RefuseClient = (client: Client) => Promise<GridError>;

/** Whether a client that states this level, or none, may use a route or socket. */
export function acceptsLevel(action: string, level: unknown): boolean {
  if (level === LEVEL || level === String(LEVEL)) return true;
  const declared = ACTIONS.get(action);
  if (level === undefined) return declared?.clients !== 'same level';
  return declared?.clients === 'any level' || declared?.roles === NO_KEY;
}

/** Applies `acceptsLevel` to every request, before its body is read. */
export function checkLevels(app: FastifyInstance, refuse: RefuseClient): void {
  app.addHook('onRequest', (request, reply, done) => {
    const { headers } = request;
    const level = headers[LEVEL_HEADER];
    if (acceptsLevel(routeNameOf(request), level)) return done();
    refuse({ level, key: bearerOf(request), headers }).then((error) => {
      // The same body serves the clients that read the model API's form of errors.
      const problem = problemOf(error, request.id);
      void reply.code(error.status).send({ ...problem, error: problem });
    }, done);
  });
}

export function clientRefusal({ tenants, tls, version }: GatewayArgs, cliSource: () => Promise<CliSource>): RefuseClient {
  /** The URL and the pin with which the client has reached the grid. A proxy ends TLS, unless it says otherwise. */
  function addressOf(headers: IncomingHttpHeaders): { url: string; pin: string | null } {
    const isProxied = headers['x-forwarded-for'] !== undefined;
    const isPlain = isProxied ? headers['x-forwarded-proto'] === 'http' : tls === undefined;
    const host = /^[\w.:[\]-]+$/.exec(headers.host ?? '')?.[0] ?? 'HOST';
    return { url: `${isPlain ? 'http' : 'https'}://${host}`, pin: isProxied ? null : pinsOf(tls).pin };
  }

  function pipLine(headers: IncomingHttpHeaders): string {
    const { url, pin } = addressOf(headers);
    const wheel = `corpgrid-${version}-py3-none-any.whl`;
    if (pin === null) return `pip install --force-reinstall ${url}/python/${wheel}`;
    return `curl -fO --insecure --pinnedpubkey "${pin}" ${url}/python/${wheel} && pip install --force-reinstall ./${wheel}`;
  }

  /** Errors end up in logs, so the line has a download token in place of the key. */
  async function cliAdvice({ key, headers }: Client): Promise<string> {
    const by = key === undefined ? null : await tenants.authenticate(key, ASK);
    if (by === null || denial(by, 'GET /api/cli') !== undefined) return 'ask an admin for a new login line, and run it';
    const source = await cliSource();
    const lines = loginLines({ ...source, ...addressOf(headers), code: source.downloadToken });
    const isWindows = headers['user-agent']?.includes('win32') === true;
    return `to install its CLI, run this within 30 minutes${isWindows ? ` in PowerShell: ${lines.powershell}` : `: ${lines.sh}`}`;
  }

  return async (client) => {
    const { level, headers } = client;
    const program = headers['user-agent'] ?? '';
    const mismatch =
      typeof level !== 'object' && Number(level) > LEVEL
        ? `the coordinator (CorpGrid ${version}) is older than this client, so ask an admin to upgrade it; until then,`
        : `this client is older than the coordinator (CorpGrid ${version});`;
    const refusal = (advice: string, fix?: string): GridError =>
      new GridError('CLIENT_OUTDATED', `${mismatch} ${advice}`, fix === undefined ? {} : { fix });
    const tarball = `./corpgrid-${version}.tgz`;
    if (program.startsWith('Mozilla/')) return refusal('reload this page');
    if (program.startsWith('corpgrid-python/')) return refusal(`to install its Python client, run: ${pipLine(headers)}`);
    if (program.startsWith('corpgrid-sdk'))
      return refusal(
        `to install its SDK, get the tarball that \`npm pack\` makes in a clone of that version, and run: npm install ${tarball}`,
      );
    const others = `where npm has installed CorpGrid, run \`npm install --global ${tarball}\` instead, and on a joined machine update the agent`;
    return refusal(await cliAdvice(client), others);
  };
}
