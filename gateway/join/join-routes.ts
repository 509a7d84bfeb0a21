import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';

import type { FastifyInstance, FastifyReply } from 'fastify';

import { secretHash } from '#actors/tenant/key.ts';
import { engineRequestBytes } from '#contract/agent/engine-request.ts';
import { type CliSource, isDownloadToken, isLoginCode, type JoinScripts } from '#contract/agent/join-line.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { parseRange } from '#runtime/objects/byte-range.ts';
import { type EnginePackage, enginePackages } from '#runtime/release/locked-packages.ts';
import { packAgent } from '#runtime/release/pack-agent.ts';
import { PackageCache } from '#runtime/release/package-cache.ts';

import { pinsOf } from '../access/grid-pins.ts';
import { openLoginCode } from '../access/login-code.ts';
import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';
import { checkDownloadToken, makeDownloadToken } from './download-token.ts';
import { describeJoinFiles } from './join-files.ts';
import { EARLIER_VERSIONS, packPythonWheel } from './python-wheel.ts';
import { isTokenValid, tokenRefusal } from './token-refusal.ts';

/** How long a request for an engine waits for its download; shorter than the timeouts of common proxies. */
const PREPARE_WAIT_MS = 20_000;

/** Calls `make` at the first use, and again only after a failure. */
function lazy<T>(make: () => Promise<T>): () => Promise<T> {
  let made: Promise<T> | undefined;
  return () =>
    (made ??= make().catch((error: unknown) => {
      made = undefined;
      throw error;
    }));
}

/** A Buffer is the content, and a string the path of a file. */
async function sendBytes(reply: FastifyReply, source: Buffer | string | null): Promise<FastifyReply> {
  if (source === null) {
    throw new GridError('NOT_FOUND', 'this coordinator does not have that file', {
      fix: 'ask for a new line: `corpgrid tokens create` or `corpgrid keys create`',
    });
  }
  const size = typeof source === 'string' ? (await stat(source)).size : source.length;
  const range = typeof source === 'string' ? parseRange(reply.request.headers.range, size) : null;
  if (range === 'unsatisfiable') return reply.code(416).header('content-range', `bytes */${size}`).send();
  const { first: start, last: end } = range ?? { first: 0, last: size - 1 };
  if (range !== null) void reply.code(206).header('content-range', `bytes ${start}-${end}/${size}`);
  return reply
    .type('application/octet-stream')
    .header('content-length', end - start + 1)
    .send(typeof source === 'string' ? createReadStream(source, { start, end }) : source);
}

/**
 * Serves the agent, the CLI and the Python client, so that they install without git or a registry. Nothing is prepared before it is requested.
 * Returns the function that gathers the contents of a login line.
 */
export function joinRoutes(
  app: FastifyInstance,
  serve: Serve,
  { tenants, services, host, version, packagesFolder, tls, publicUrl, oidc }: GatewayArgs,
): () => Promise<CliSource> {
  const { store, key, log } = services;
  const files = lazy(describeJoinFiles);
  const agentPackage = lazy(() => packAgent({ key, version, createdAt: 0, warn: (message) => log.warn({}, message) }));
  const engines = lazy(() => Promise.try(enginePackages));
  const wheels = lazy(() => Promise.all([packPythonWheel(), ...EARLIER_VERSIONS.map(packPythonWheel)]));
  const cache = new PackageCache(packagesFolder);
  app.addHook('preClose', () => cache.close());

  async function fetchPackages(packages: readonly EnginePackage[]): Promise<void> {
    await cache.fetch(packages).catch((error: Error) => {
      log.warn({ error: error.cause ?? error }, 'packages for a machine could not be downloaded');
      throw error;
    });
  }

  async function scripts(): Promise<JoinScripts> {
    const { sh, powershell } = await files();
    return { sh: sha256Hex(Buffer.from(sh)), powershell: sha256Hex(Buffer.from(powershell)) };
  }

  async function sendFile(name: string, reply: FastifyReply): Promise<FastifyReply> {
    if (name === 'agent') return sendBytes(reply, await agentPackage());
    // Starts packing the agent, which the machine requests next. That request reports a failure.
    agentPackage().catch(() => undefined);
    const { local, nodePackages } = await files();
    const node = nodePackages.find(({ sha512 }) => sha512 === name);
    if (node === undefined) return sendBytes(reply, local.get(name) ?? null);
    await fetchPackages([node]);
    return sendBytes(reply, cache.find(node.sha512));
  }

  async function cliSource(): Promise<CliSource> {
    return {
      scripts: await scripts(),
      gridKey: key.publicKey,
      ...pinsOf(tls),
      publicUrl,
      hasSso: oidc !== undefined,
      downloadToken: makeDownloadToken(await store.clusterSecret(), host.clock.wall()),
    };
  }

  serve('GET /api/join', scripts);
  serve('GET /api/cli', cliSource);

  /** A login code is not spent here, so that a line whose download failed can be run again. */
  serve('GET /api/cli/files/:name', async ({ params, request, reply }) => {
    const given = bearerOf(request);
    if (given !== undefined && isDownloadToken(given)) checkDownloadToken(given, await store.clusterSecret(), host.clock.wall());
    else if (given !== undefined && isLoginCode(given))
      await openLoginCode(tenants, await store.findSignInCode(secretHash(given, sha256), host.clock.wall()), given);
    else await authenticate(tenants, given);
    return sendFile(params.name, reply);
  });

  serve('GET /join/join.sh', async ({ reply }) => reply.type('text/plain').send((await files()).sh));
  serve('GET /join/join.ps1', async ({ reply }) => reply.type('text/plain').send((await files()).powershell));

  /** Takes an enrolment token in place of an API key, and spends none of its uses. */
  serve('GET /join/files/:name', async ({ params, request, reply }) => {
    const token = await store.findEnrolmentToken(secretHash(bearerOf(request) ?? '', sha256));
    if (!isTokenValid(token, host.clock.wall())) throw tokenRefusal(token, host.clock.wall());
    return sendFile(params.name, reply);
  });

  /** Takes a device's signature in place of an API key. Only packages of this coordinator's own lockfiles are downloaded. */
  serve('POST /join/packages', async ({ body: { signature, ...wanted } }) => {
    const device = await store.findDevice(wanted.device);
    if (
      device === null ||
      device.state === 'revoked' ||
      device.retired ||
      !verify(signature, engineRequestBytes(wanted), device.publicKey)
    ) {
      throw new GridError('FORBIDDEN', 'the request is not signed by an enrolled device', { path: 'signature' });
    }
    const known = await engines();
    await cache.removeDamaged(wanted.packages);
    const missing = [...new Set(wanted.packages)].filter((sha512) => cache.find(sha512) === null);
    const packages = missing.flatMap((sha512) => known.get(sha512) ?? []);
    if (packages.length < missing.length) {
      throw new GridError('NOT_FOUND', `the agent needs an engine version that this coordinator (${version}) does not serve`, {
        fix: 'upgrade the coordinators first, and then the agents to the same version',
      });
    }
    const waited = Promise.withResolvers<boolean>();
    const timer = host.scheduler.after(PREPARE_WAIT_MS, () => waited.resolve(false));
    return { ready: await Promise.race([fetchPackages(packages).then(() => true), waited.promise]).finally(() => timer.cancel()) };
  });

  /** Takes no key, because pip would store it with the URL. The wheel holds nothing of this grid. */
  serve('GET /python/:name', async ({ params, reply }) => {
    const all = await wheels();
    const wheel = all.find(({ name }) => name === params.name);
    if (wheel !== undefined) return sendBytes(reply, wheel.bytes);
    throw new GridError('NOT_FOUND', 'this coordinator does not have that file', { fix: `its Python client is /python/${all[0].name}` });
  });

  /** These are public packages, and only cached ones are served. */
  serve('GET /join/packages/:sha512', ({ params, reply }) => sendBytes(reply, cache.find(params.sha512)));
  return cliSource;
}
