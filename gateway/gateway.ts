import { existsSync } from 'node:fs';
import { maxHeaderSize } from 'node:http';
import type { Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import path from 'node:path';

import fastifyStatic from '@fastify/static';
import { fastify, type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify';

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { Audience } from '#actors/feed/feed.actor.ts';
import type { Revive } from '#actors/generation/revive.ts';
import { withoutPrivateJobs, withoutPrivateUpdates } from '#actors/job/hide-private-jobs.ts';
import { parseReader } from '#actors/services/ownership/reader.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';

import { isOllamaUrl, managementRefusal } from './dialects/ollama/paths.ts';
import { AuditLog } from './access/audit-log.ts';
import { checkLevels, clientRefusal } from './access/client-level.ts';
import { guardRoutes } from './access/guard-routes.ts';
import type { GatewayArgs } from './context.ts';
import { dialectRoutes, resumeStream, sendDialectError } from './dialects/routes.ts';
import { archiveRoutes } from './downloads/archive-routes.ts';
import { execRoutes } from './rest/exec-routes.ts';
import { openJobRoutes } from './rest/open-job-routes.ts';
import { poolRoutes } from './rest/pool-routes.ts';
import { tableRoute } from './tables/table-route.ts';
import { routedUrl } from './http/api-paths.ts';
import { holdLargeBodies } from './http/hold-large-bodies.ts';
import { limitBodies, MAX_BUFFERED_BODY_BYTES, MAX_JSON_BYTES, MAX_UNAUTHENTICATED_BYTES } from './http/limits.ts';
import { listenRefusal } from './http/listen-refusal.ts';
import { checkProtocol, refuseUnparsed } from './http/protocol-errors.ts';
import { drainRefusedBody } from './http/read-on.ts';
import { recheckKeyOnWrites } from './http/recheck-key.ts';
import { authenticate, bearerOf, causeOf, sendProblem } from './http/requests.ts';
import { createRouter, routeOf, type Serve } from './http/router.ts';
import { addSecurityHeaders, UI_HEADERS } from './http/security-headers.ts';
import { AdmissionControl } from './inference/admission.ts';
import { KeptStreams } from './inference/kept-streams.ts';
import { RefusedTurns } from './inference/refused-turns.ts';
import { reviver } from './inference/revived-streams.ts';
import { joinRoutes } from './join/join-routes.ts';
import { openApiRoute } from './openapi/openapi-route.ts';
import { actorRoutes } from './rest/actor-routes.ts';
import { adminRoutes } from './rest/admin-routes.ts';
import { coordinatorRoutes } from './rest/coordinator-routes.ts';
import { deploymentRoutes } from './rest/deployment-routes.ts';
import { deviceRoutes } from './rest/device-routes.ts';
import { enrolRoute } from './rest/enrol-route.ts';
import { environmentRoutes } from './rest/environment-routes.ts';
import { erasureRoutes } from './rest/erasure-routes.ts';
import { eventRoutes } from './rest/event-routes.ts';
import { healthRoutes } from './rest/health-routes.ts';
import { jobOutputRoutes } from './rest/job-output-routes.ts';
import { jobRoutes } from './rest/job-routes.ts';
import { JobUpdates } from './rest/job-updates.ts';
import { limitRoutes } from './rest/limit-routes.ts';
import { modelRoutes } from './rest/model-routes.ts';
import { storedModelRoutes } from './rest/stored-model-routes.ts';
import { noticeRoutes } from './rest/notice-routes.ts';
import { objectRoutes } from './rest/object-routes.ts';
import { receiptRoutes } from './rest/receipt-routes.ts';
import { secretRoutes } from './rest/secret-routes.ts';
import { scheduleRoutes } from './rest/schedule-routes.ts';
import { signInRoutes } from './rest/sign-in-routes.ts';
import { tenantRoutes } from './rest/tenant-routes.ts';
import { usageRoutes } from './rest/usage-routes.ts';
import { openAgentSocket } from './sockets/agent-socket.ts';
import { openJobSocket } from './sockets/job-socket.ts';
import { Transcriber } from './transcription/transcriber.ts';
import { batchRoutes } from './uploads/batch-routes.ts';
import { uploadRoutes } from './uploads/upload-routes.ts';
import { wholeRoutes } from './uploads/whole-routes.ts';

export interface Gateway {
  readonly port: number;
  /** Passes changes of jobs and devices on to the clients that watch them. */
  readonly audience: Audience;
  /** Resumes a completion that an agent still has from a coordinator that is gone. */
  readonly revive: Revive;
  listen(host: string, port: number): Promise<number>;
  /** New connections get the certificate that `GatewayArgs.tls` has now. */
  reloadTls(): void;
  /** Stops accepting, ends every connection, and resolves when none is left. */
  close(): Promise<void>;
}

/** One HTTP server for the API, the UI, agents (WebSocket), live updates (socket.io) and OpenAI clients. */
export async function createGateway(given: GatewayArgs): Promise<Gateway> {
  const args = { ...given, jobs: withoutPrivateJobs(given.jobs) };
  const { tls } = args;
  const app: FastifyInstance = fastify({
    ...(tls === undefined ? { http: { requireHostHeader: false } } : { https: { cert: tls.cert, key: tls.key, requireHostHeader: false } }),
    bodyLimit: MAX_JSON_BYTES,
    genReqId: args.randomId,
    requestIdHeader: false,
    forceCloseConnections: true,
    logger: false,
    return503OnClosing: false,
    rewriteUrl: routedUrl,
    // The schema of a route limits its parameters, and names the field in its error.
    routerOptions: { maxParamLength: maxHeaderSize },
    clientErrorHandler: refuseUnparsed,
    frameworkErrors(_error, request, reply) {
      // No hook runs for an address that the router cannot decode.
      addSecurityHeaders(request, reply.header('x-request-id', request.id), tls);
      void refuseUnrouted(reply, new GridError('BAD_REQUEST', 'the address is not a valid URL', { fix: 'encode a % as %25' }));
    },
  });
  app.setErrorHandler(async (error, request, reply) => {
    logDefect(args, error, request.method, request.url, request.id);
    await sendProblem(reply, request, await causeOf(error, args));
  });
  checkProtocol(app);
  limitBodies(app);
  const reserveBodyMemory = holdLargeBodies(MAX_BUFFERED_BODY_BYTES);
  // The hook uses a callback, because a promise for each request would cost more than the hook itself.
  app.addHook('onRequest', (request, reply, done) => {
    if (isSmall(request) || routeOf(request)?.streamed) return done();
    authenticate(args.tenants, bearerOf(request))
      .then(() => reserveBodyMemory(request, reply))
      .then(() => done(), done);
  });

  const audit = new AuditLog(args.services.store, args.host, args.services.log);
  guardRoutes(app, args, audit);
  recheckKeyOnWrites(app, args.tenants);
  app.addHook('onSend', (request, reply, _payload, done) => {
    void reply.header('x-request-id', request.id);
    addSecurityHeaders(request, reply, tls);
    if (reply.statusCode === 413) drainRefusedBody(request, reply);
    done();
  });

  const serve = createRouter(app, args);
  coordinatorRoutes(app, serve, args);
  healthRoutes(serve, args);
  openApiRoute(serve, args);
  serveObjects(serve, args);
  enrolRoute(serve, args);
  const refuseClient = clientRefusal(args, joinRoutes(app, serve, args));
  checkLevels(app, refuseClient);
  objectRoutes(serve, args);
  uploadRoutes(app, serve, args);
  batchRoutes(serve, args);
  wholeRoutes(serve, args);
  const jobUpdates = new JobUpdates(args);
  jobRoutes(serve, args, jobUpdates);
  jobOutputRoutes(serve, args);
  openJobRoutes(serve, args);
  execRoutes(serve, args);
  deploymentRoutes(app, serve, args);
  scheduleRoutes(serve, args);
  archiveRoutes(serve, args);
  erasureRoutes(serve, args);
  tableRoute(serve, args);
  deviceRoutes(serve, args);
  poolRoutes(serve, args);
  environmentRoutes(serve, args);
  modelRoutes(serve, args);
  storedModelRoutes(serve, args);
  adminRoutes(serve, args);
  signInRoutes(serve, args);
  eventRoutes(serve, args, audit);
  tenantRoutes(serve, args);
  limitRoutes(serve, args);
  secretRoutes(serve, args);
  noticeRoutes(serve, args);
  usageRoutes(serve, args);
  receiptRoutes(serve, args);
  actorRoutes(serve, args);
  // All dialects share the rate limits and the resumable streams.
  const streams = new KeptStreams(args.host);
  app.addHook('onClose', async () => streams.close());
  const admission = new AdmissionControl(args.services.store, args.host.clock);
  const inference = { args, admission, streams, refusedTurns: new RefusedTurns() };
  dialectRoutes(app, inference, new Transcriber(inference, given.jobs));
  await serveUi(app, args.uiFolder);

  await app.ready();
  const agents = openAgentSocket(app.server, args, refuseClient);
  const jobSocket = openJobSocket(app.server, args, audit, refuseClient);
  // Open requests would wait for actors that have moved. Their clients continue elsewhere, as after a crash.
  args.cluster?.onStandby(() => app.server.closeAllConnections());
  let port = 0;
  // The HTTP server does not know a connection before its TLS handshake is complete, and would wait for it when closing.
  const connections = new Set<Socket>();
  if (tls !== undefined)
    app.server.on('connection', (socket) => void connections.add(socket.once('close', () => connections.delete(socket))));

  return {
    get port() {
      return port;
    },
    audience: withoutPrivateUpdates(jobUpdates.observing(jobSocket.audience)),
    revive: reviver(args, streams, resumeStream),
    async listen(host, wanted) {
      try {
        await app.listen({ host, port: wanted });
      } catch (error) {
        throw listenRefusal(error, host, wanted);
      }
      const address = app.server.address();
      port = typeof address === 'object' && address !== null ? address.port : wanted;
      return port;
    },
    reloadTls() {
      if (tls !== undefined && app.server instanceof TlsServer) app.server.setSecureContext({ cert: tls.cert, key: tls.key });
    },
    async close() {
      await agents.close();
      await jobSocket.close();
      app.server.on('connection', (socket) => void socket.destroy());
      for (const socket of connections) socket.destroy();
      await app.close();
      await audit.close();
    },
  };
}

/** A body without a declared length may be of any size. */
function isSmall({ headers }: FastifyRequest): boolean {
  return headers['transfer-encoding'] === undefined && Number(headers['content-length'] ?? 0) <= MAX_UNAUTHENTICATED_BYTES;
}

function logDefect({ services }: GatewayArgs, error: unknown, method: string, url: string, requestId: string): void {
  const status = typeof error === 'object' && error !== null && 'statusCode' in error ? Number(error.statusCode) : 500;
  // Only the path is logged, because the query of a signed URL contains its signature.
  const where = url.split('?')[0];
  if (Refusal.is(error) || status < 500) services.log.debug({ error, method, url: where, requestId }, 'request refused');
  else services.log.error({ error, method, url: where, requestId }, 'request failed');
}

function serveObjects(serve: Serve, { serveObject, devices }: GatewayArgs): void {
  if (serveObject === undefined) return;
  for (const method of ['GET', 'PUT'] as const) {
    serve(`${method} /objects/*`, async ({ request, reply }) => {
      reply.hijack();
      await serveObject(request.raw, reply.raw, (reader) => devices.mayRead(parseReader(reader), SLOW_ASK));
    });
  }
}

async function serveUi(app: FastifyInstance, folder: string): Promise<void> {
  const built = existsSync(path.join(folder, 'index.html'));
  if (built) {
    await app.register(fastifyStatic, {
      root: folder,
      index: ['index.html'],
      cacheControl: false,
      setHeaders: (response, file) => {
        void response.headers(UI_HEADERS);
        // Assets have a hash in their name and are immutable; the page that refers to them must be revalidated.
        void response.header(
          'cache-control',
          file.includes(`${path.sep}assets${path.sep}`) ? 'public, max-age=31536000, immutable' : 'no-cache',
        );
      },
    });
  }
  app.setNotFoundHandler(async (request, reply) => {
    const wantsPage = request.method === 'GET' && (request.headers.accept ?? '').includes('text/html');
    // The UI does its routing in the browser, so every page's URL returns the same document.
    if (built && wantsPage && !request.url.startsWith('/api/') && !request.url.startsWith('/v1/')) return reply.sendFile('index.html');
    const address = request.url.split('?')[0] ?? '';
    const problem = managementRefusal(address) ?? new GridError('NOT_FOUND', `there is no route ${request.method} ${address}`);
    return refuseUnrouted(reply, problem);
  });
}

/** A client of the model API expects its own form of errors, also for a URL that has no route. */
async function refuseUnrouted(reply: FastifyReply, problem: GridError): Promise<void> {
  const { request } = reply;
  await (request.url.startsWith('/v1/') || isOllamaUrl(request.url)
    ? sendDialectError(reply, problem)
    : sendProblem(reply, request, problem));
}
