import type { Server as HttpServer } from 'node:http';

import { Server, type Socket } from 'socket.io';
import { z } from 'zod';

import { hideModels } from '#contract/inference/hidden-models.ts';
import type { Audience } from '#actors/feed/feed.actor.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { JOBS_AT_ONCE, JobsBefore } from '#contract/api/live.ts';
import { Submission } from '#contract/jobs/job-spec.ts';
import { isServerJob } from '#contract/jobs/private-job.ts';
import { LEVEL_HEADER } from '#contract/level.ts';
import { JobId, MAX_SHARDS } from '#contract/primitives.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';

import type { AuditLog } from '../access/audit-log.ts';
import { acceptsLevel, type RefuseClient } from '../access/client-level.ts';
import { summaryFor } from '../access/job-owners.ts';
import { denial } from '../access/permissions.ts';
import type { GatewayArgs } from '../context.ts';
import { MAX_JSON_BYTES } from '../http/limits.ts';
import { authenticate, bearerOf, parse, problemOf, tenantScope } from '../http/requests.ts';
import { createClusterMap } from './cluster-map.ts';
import { limitUnauthenticated } from './limit-unauthenticated.ts';
import { serveRequests, type Visitor } from './socket-requests.ts';

/** How often the key of each open socket is checked again. */
const KEY_RECHECK_MS = 5_000;

const Watch = z.strictObject({ job: JobId });
const Why = z.strictObject({ job: JobId, index: z.number().int().min(0).max(MAX_SHARDS).optional() });
const Shard = z.strictObject({ job: JobId, index: z.number().int().min(0).max(MAX_SHARDS) });

function noKey(): GridError {
  return new GridError('UNAUTHENTICATED', 'the connection has no API key', { fix: 'connect with io(url, { auth: { key: "cg_…" } })' });
}

/** Job submission and the live feed over socket.io. docs/reference/socketio.md lists the events. */
export function openJobSocket(
  server: HttpServer,
  args: GatewayArgs,
  audit: Pick<AuditLog, 'record'>,
  refuseClient: RefuseClient,
): { audience: Audience; close(): Promise<void> } {
  const { tenants, jobs, deviceService, services, host, cluster } = args;
  const io = new Server(server, { serveClient: false, perMessageDeflate: false, maxHttpBufferSize: MAX_JSON_BYTES, destroyUpgrade: false });
  const markAuthenticated = limitUnauthenticated(io.engine);
  // A message is serialised before its recipients are determined, so senders check this first.
  const hasRoom = (room: string): boolean => io.of('/').adapter.rooms.has(room);
  const map = createClusterMap({
    host,
    randomId: args.randomId,
    devices: () => deviceService.list(),
    reputations: () => services.store.lowestReputations(),
    isWatched: (audience) => hasRoom(`map:${audience}`),
    send: (audience, delta) => void io.to(`map:${audience}`).emit('map', delta),
  });

  // Clients reconnect by themselves after a closed transport.
  cluster?.onStandby(() => io.of('/').sockets.forEach(({ conn }) => conn.close()));
  io.engine.use((_request: unknown, _response: unknown, next: (error?: Error) => void) =>
    next(cluster?.standby ? new Error(cluster.standby) : undefined),
  );
  io.use((socket, next) => {
    const given: unknown = socket.handshake.auth['key'];
    const key = typeof given === 'string' && given !== '' ? given : bearerOf(socket.handshake);
    (key === undefined || key === '' ? Promise.reject(noKey()) : authenticate(tenants, key))
      .then(async (principal) => {
        const { auth, headers } = socket.handshake;
        const level: unknown = auth['level'] ?? headers[LEVEL_HEADER];
        if (!acceptsLevel('socket connect', level)) throw await refuseClient({ level, key, headers });
        const refusal = denial(principal, 'socket connect');
        if (refusal !== undefined) throw refusal;
        socket.data = { key, principal } satisfies Visitor;
        markAuthenticated(socket.conn);
        next();
      })
      .catch((error: unknown) => next(Object.assign(new Error(problemOf(error).message), { data: problemOf(error) })));
  });

  io.on('connection', (socket: Socket) => {
    const { principal } = socket.data as Visitor;
    const scope = tenantScope(principal);
    void socket.join(scope === null ? 'tenants' : `tenant:${scope}`);
    if (socket.handshake.auth['deviceEvents'] !== false) void socket.join('devices');
    if (principal.models !== undefined || principal.role === 'submitter') void socket.join('scoped');
    const mapAudience = scope === null ? 'admin' : 'tenant';

    const on = serveRequests(socket, args, audit);
    on('jobs', async (payload, by) => {
      return (await jobs.list(scope, JOBS_AT_ONCE, { before: parse(JobsBefore.optional(), payload) })).map((job) => summaryFor(by, job));
    });
    on('devices', async () => {
      await socket.join('devices');
      return deviceService.list();
    });
    on('devices:unwatch', async () => {
      await socket.leave('devices');
      return true;
    });
    on('map', async () => {
      await socket.join(`map:${mapAudience}`);
      return map.snapshot(mapAudience);
    });
    on('map:unwatch', async () => {
      await socket.leave(`map:${mapAudience}`);
      return true;
    });
    on('submit', (payload, by) => jobs.submit(parse(Submission, payload, 'BAD_SPEC'), by));
    on('watch', async (payload, by) => {
      const { job } = parse(Watch, payload);
      // Once to authorise the principal, and again after joining the socket.io room so that no change is missed in between.
      await jobs.snapshot(job, scope);
      await socket.join(`job:${job}`);
      const snapshot = await jobs.snapshot(job, scope);
      return { ...snapshot, summary: summaryFor(by, snapshot.summary) };
    });
    on('unwatch', async (payload) => {
      await socket.leave(`job:${parse(Watch, payload).job}`);
      return true;
    });
    on('shard', async (payload, by) => {
      const { job, index } = parse(Shard, payload);
      await args.jobOwners.require(by, job, 'read');
      return jobs.shard(job, index, scope);
    });
    on('why', async (payload, by) => {
      const { job, index } = parse(Why, payload);
      await args.jobOwners.require(by, job, 'read');
      return jobs.why(job, index ?? null, scope);
    });
  });

  /** Submitters, and keys that are limited to some models, get their own copy of the event. */
  function emitJob(rooms: string[], event: string, payload: object, payloadFor: (by: Principal) => object): void {
    io.to(rooms).except('scoped').emit(event, payload);
    for (const id of io.of('/').adapter.rooms.get('scoped') ?? []) {
      const socket = io.of('/').sockets.get(id);
      if (socket === undefined || !rooms.some((room) => socket.rooms.has(room))) continue;
      const { principal } = socket.data as Visitor;
      socket.emit(event, hideModels(payloadFor(principal), principal.models));
    }
  }

  /** A socket may stay open for weeks. Once its key is revoked, it can neither send requests nor receive events. */
  function recheckKeys(): void {
    for (const socket of io.of('/').sockets.values()) {
      const { key } = socket.data as Visitor;
      authenticate(tenants, key).then(
        (principal) => (socket.data = { key, principal } satisfies Visitor),
        // Other errors are the grid's own, and no reason to disconnect.
        (error: unknown) => Refusal.is(error) && error.code === 'UNAUTHENTICATED' && socket.disconnect(true),
      );
    }
    nextCheck = host.scheduler.after(KEY_RECHECK_MS, recheckKeys);
  }
  let nextCheck = host.scheduler.after(KEY_RECHECK_MS, recheckKeys);

  return {
    audience: {
      job(delta) {
        const room = `job:${delta.summary.id}`;
        if (hasRoom(room)) emitJob([room], 'job', delta, (by) => ({ ...delta, summary: summaryFor(by, delta.summary) }));
      },
      jobChanged(summary) {
        const rooms = isServerJob(summary.id) ? ['tenants'] : ['tenants', `tenant:${summary.tenant}`];
        if (summary.isOfDeployment !== true) emitJob(rooms, 'jobs:changed', summary, (by) => summaryFor(by, summary));
      },
      // Sent to all tenants: the ids are random, and their jobs no longer exist.
      jobsGone: (ids) => void io.emit('jobs:gone', ids),
      device(device) {
        map.update(device);
        if (hasRoom('devices')) io.to('devices').emit('device', device);
      },
    },
    async close() {
      nextCheck.cancel();
      map.close();
      // Not io.close(): it would also close the HTTP server, which is Fastify's.
      io.disconnectSockets(true);
      io.engine.close();
      await Promise.resolve();
    },
  };
}
