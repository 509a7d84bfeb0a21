import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';

import { ASK } from '#actors/ask-deadlines.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { TenantName } from '#contract/api/tenant-policy.ts';
import { isPrivateJob } from '#contract/jobs/private-job.ts';
import { JobId, Sha256 } from '#contract/primitives.ts';
import type { Store } from '#store/store.ts';

import type { GatewayArgs } from '../context.ts';
import { clientAddress } from '../http/client-address.ts';
import { REPLAYED_HEADER } from '../http/repeated-requests.ts';
import { bearerOf, whenClosed } from '../http/requests.ts';
import { routeNameOf } from '../http/router.ts';
import { type AnsweredRequest, MAX_LISTED } from './audit-entry.ts';
import type { AuditLog } from './audit-log.ts';
import { type Phrase, phraseOf } from './audit-phrases.ts';
import { changesState, denial, takesKey } from './permissions.ts';

type PendingEntry = {
  -readonly [Field in 'action' | 'by' | 'parameter' | 'owner' | 'names' | 'response' | 'identity']?: AnsweredRequest[Field];
};

/** The audit entries of requests that have not been answered yet. */
const pendingEntries = new WeakMap<FastifyRequest, PendingEntry>();

/** For routes that take no key: names the caller in the request's audit entry. */
export function identify(request: FastifyRequest, caller: Pick<PendingEntry, 'by' | 'identity'>): void {
  Object.assign(pendingEntries.get(request) ?? {}, caller);
}

/** Applies permissions.ts to every route, before its body is read, and records every request that changes state. */
export function guardRoutes(app: FastifyInstance, args: GatewayArgs, audit: AuditLog): void {
  const { tenants, knownKeys, host, services } = args;

  function record(request: FastifyRequest, reply: FastifyReply): void {
    const { action, by, response, ...rest } = pendingEntries.get(request) ?? {};
    if (action === undefined || reply.hasHeader(REPLAYED_HEADER)) return;
    pendingEntries.delete(request);
    audit.record({
      ...rest,
      action,
      by,
      response,
      requestId: request.id,
      address: clientAddress(request.ip, request.headers, args.trustedProxies),
      body: request.body,
      status: reply.statusCode,
    });
  }

  async function check(action: string, key: string, pending: PendingEntry | undefined, query: unknown): Promise<void> {
    const by = await tenants.authenticate(key, ASK);
    // The route refuses an unknown key.
    if (by === null) return;
    if (pending !== undefined) Object.assign(pending, { by, owner: await ownerOf(services.store, by, action, pending.parameter, query) });
    if (pending?.parameter !== undefined)
      pending.names = await namesOf(services.store, by, phraseOf(action)?.names, [pending.parameter]).catch(() => ({}));
    const refusal = denial(by, action);
    if (refusal !== undefined) throw refusal;
  }

  // The hooks use callbacks, so that a model request with a cached key allocates no promises.
  app.addHook('preParsing', (request, reply, _payload, done) => {
    if (request.is404) return done();
    const action = routeNameOf(request);
    const pending = changesState(action) ? { action, parameter: Object.values(request.params as Record<string, string>)[0] } : undefined;
    if (pending !== undefined) {
      pendingEntries.set(request, pending);
      // Reading the address caches it; it is unknown once the client has left.
      void request.ip;
      // A handler that takes over the response bypasses `onSend`.
      whenClosed(reply.raw, () => void (reply.sent && record(request, reply)));
    }
    const key = takesKey(action) ? bearerOf(request) : undefined;
    if (key === undefined) return done();
    const cached = pending === undefined ? knownKeys.find(key, host.clock.now()) : undefined;
    if (cached !== undefined) return done(denial(cached, action));
    check(action, key, pending, request.query).then(() => done(), done);
  });
  app.addHook('preHandler', (request, _reply, done) => {
    const pending = pendingEntries.get(request);
    const { device, devices } = (pending?.by && (request.body as { device?: unknown; devices?: unknown } | undefined)) ?? {};
    const ids = [device, devices].flat().filter((id) => typeof id === 'string');
    if (pending?.by === undefined || ids.length === 0 || ids.length > MAX_LISTED) return done();
    // The route refuses an invalid id.
    const found = namesOf(services.store, pending.by, 'device', ids).catch(() => ({}));
    void found.then((names) => Object.assign(pending, { names: { ...pending.names, ...names } })).then(() => done());
  });
  app.addHook('preSerialization', (request, _reply, payload, done) => {
    const pending = pendingEntries.get(request);
    if (pending !== undefined) pending.response = payload;
    done();
  });
  app.addHook('onSend', (request, reply, _payload, done) => {
    record(request, reply);
    done();
  });
}

/** The tenant whose job, deployment, environment, key or policy an admin is about to change. It is looked up first, because the request may delete it. */
async function ownerOf(store: Store, by: Principal, action: string, id: string | undefined, query: unknown): Promise<string | undefined> {
  if (by.role !== 'admin' || id === undefined) return undefined;
  if (action.includes(' /api/deployments/:name')) return TenantName.safeParse((query as { tenant?: unknown }).tenant ?? by.tenant).data;
  if (action.includes(' /api/jobs/:id')) return JobId.safeParse(id).success ? (await store.findJob(id))?.tenant : undefined;
  if (action.includes(' /api/environments/:id'))
    return Sha256.safeParse(id).success ? (await store.findEnvironment(id))?.tenant : undefined;
  if (action.includes(' /api/keys/:id')) return (await store.findApiKey(id))?.tenant;
  return action.includes(' /api/tenants/:name') && TenantName.safeParse(id).success ? id : undefined;
}

/** The names that the caller may see, by id. They are looked up first, because the request may change or delete them. */
async function namesOf(store: Store, by: Principal, kind: Phrase['names'], ids: readonly string[]): Promise<Record<string, string>> {
  const tenant = by.role === 'admin' ? null : by.tenant;
  if (kind === 'job')
    return Object.fromEntries(
      await store.jobNames(
        ids.filter((id) => !isPrivateJob(id.toLowerCase())),
        tenant,
      ),
    );
  if (kind === 'device') return Object.fromEntries((await store.listDevices(ids)).map(({ id, name }) => [id, name]));
  const key = kind === 'key' ? await store.findApiKey(ids[0] ?? '') : null;
  return key !== null && key.tenant === (tenant ?? key.tenant) ? { [key.id]: key.name } : {};
}
