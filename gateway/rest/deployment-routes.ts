import type { FastifyInstance, FastifyRequest } from 'fastify';
import { z } from 'zod';

import { ASK, type DeploymentName as Named, summaryOf } from '#actors/deployment/deployment-service.ts';
import { listEntities, listSetAside, readDeployment, readEntity, readLogs } from '#actors/deployment/deployment-views.ts';
import { admitBytes, fullTenants } from '#actors/services/storage/admit-bytes.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import {
  type CallOutcomes,
  Calls,
  DeploymentName,
  IdempotencyKey,
  LimitsChange,
  NewVersion,
  OneCall,
  Rollback,
} from '#contract/api/deployments.ts';
import { MAX_ID_LENGTH } from '#contract/deployments/limits.ts';
import { Name } from '#contract/deployments/turns.ts';
import { ERRORS, type ErrorCode, GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { acceptMislabelledJson } from '../http/limits.ts';
import { authenticate, bearerOf, parse, requireAdmin, tenantScope } from '../http/requests.ts';
import { streamCall } from './call-stream.ts';
import { OfTenant, tenantOf } from './secret-routes.ts';
import { shardsWait } from './shards-wait.ts';

const Position = z.coerce.number().int().min(0).max(Number.MAX_SAFE_INTEGER);

export const ByName = z.object({ name: DeploymentName });
export const ByEntity = ByName.extend({ kind: Name, id: Name });
export const ByMessage = ByEntity.extend({ message: Name });
export const ByNumber = ByName.extend({ number: Position });
export const After = OfTenant.extend({ after: Position.optional() });
/** With `kind` and `id`, only the lines of that entity. */
export const LogQuery = After.extend({ kind: Name.optional(), id: Name.optional() });
export const Listing = OfTenant.extend({
  kind: Name.optional(),
  /** Only ids that begin with this. */
  prefix: z
    .string()
    .max(MAX_ID_LENGTH)
    .regex(/^\P{Cc}*$/u, 'expected no control characters')
    .optional(),
  /** The last entity of the previous page. */
  afterKind: Name.optional(),
  afterId: Name.optional(),
  limit: z.coerce.number().int().min(1).max(1_000).default(100),
});

const CallHeaders = z.object({ 'idempotency-key': IdempotencyKey.optional(), 'last-event-id': z.string().optional() });

interface Addressed<Params, Query> {
  readonly by: Principal;
  readonly of: Named;
  readonly params: Params;
  readonly query: Query;
}

/** A name means the deployment of the key's tenant. An admin names another tenant with `tenant`. */
async function addressed<Params extends z.infer<typeof ByName>, Query extends z.infer<typeof OfTenant> = z.infer<typeof OfTenant>>(
  { tenants }: GatewayArgs,
  request: FastifyRequest,
  paramsSchema: z.ZodType<Params>,
  querySchema: z.ZodType<Query> = OfTenant as z.ZodType as z.ZodType<Query>,
): Promise<Addressed<Params, Query>> {
  const by = await authenticate(tenants, bearerOf(request));
  const [params, query] = [parse(paramsSchema, request.params), parse(querySchema, request.query)];
  return { by, of: { tenant: tenantOf(by, query.tenant), name: params.name }, params, query };
}

/** Deployments, their entities, and calls of these (docs/programs/durable-actors.md). */
export function deploymentRoutes(app: FastifyInstance, args: GatewayArgs): void {
  const { deployments, services, tenants } = args;

  app.get('/api/deployments', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { tenant } = parse(OfTenant, request.query);
    const rows = await services.store.listDeployments(tenant === undefined ? tenantScope(by) : tenantOf(by, tenant));
    return rows.filter(({ versions }) => versions !== null).map(summaryOf);
  });

  app.put('/api/deployments/:name', async (request) => {
    const { by, of } = await addressed(args, request, ByName);
    const version = parse(NewVersion, request.body, 'BAD_SPEC');
    const full = await args.diskFull();
    if (full !== null) throw full;
    await admitBytes(services, of.tenant, 0, args.host.clock.wall());
    return deployments.deploy(of, version, by);
  });

  app.get('/api/deployments/:name', async (request) => {
    const { of } = await addressed(args, request, ByName);
    // The job may not exist yet.
    return readDeployment(args, of, async (job) => {
      const wait = await shardsWait(args, job).catch(() => undefined);
      return wait && [wait, ...(wait.lacks ?? [])].map(({ text }) => text).join('; ');
    });
  });

  app.delete('/api/deployments/:name', async (request) => {
    const { of } = await addressed(args, request, ByName);
    await deployments.remove(of);
    return { ...of, deleted: true };
  });

  app.post('/api/deployments/:name/rollback', async (request) => {
    const { by, of } = await addressed(args, request, ByName);
    const { id = args.randomId(), version } = parse(Rollback, request.body ?? {});
    return deployments.rollback(of, { id, version }, by);
  });

  app.get('/api/deployments/:name/logs', async (request) => {
    const { of, query } = await addressed(args, request, ByName, LogQuery);
    const { after, kind, id } = query;
    if (kind !== undefined && id !== undefined) return readLogs(args, of, after, { kind, id });
    if (kind === id) return readLogs(args, of, after);
    throw new GridError('BAD_REQUEST', 'is missing', { path: id === undefined ? 'id' : 'kind', fix: 'name an entity by its kind and id' });
  });

  app.get('/api/deployments/:name/set-aside', async (request) => {
    const { of, query } = await addressed(args, request, ByName, After);
    return listSetAside(args, of, query.after ?? 0);
  });

  app.put('/api/deployments/:name/limits', async (request) => {
    const { by, of } = await addressed(args, request, ByName);
    requireAdmin(by);
    const change = parse(LimitsChange, request.body);
    await deployments.routes((await deployments.find(of)).id).setLimits(change, ASK);
    return (await deployments.find(of)).limits;
  });

  app.put('/api/deployments/:name/retry', async (request) => deployments.retryAll((await addressed(args, request, ByName)).of));

  for (const [method, action] of [
    ['PUT', 'retry'],
    ['DELETE', 'discard'],
  ] as const) {
    app.route({
      method,
      url: `/api/deployments/:name/${action === 'retry' ? 'retry' : 'set-aside'}/:number`,
      async handler(request) {
        const { of, params } = await addressed(args, request, ByNumber);
        await deployments.routes((await deployments.find(of)).id).resolve({ number: params.number, action }, ASK);
        return { ...of, number: params.number };
      },
    });
  }

  entityRoutes(app, args);
  void app.register(async (scope) => callRoutes(scope, args));
}

function entityRoutes(app: FastifyInstance, args: GatewayArgs): void {
  const { deployments } = args;

  app.get('/api/deployments/:name/entities', async (request) => {
    const { of, query } = await addressed(args, request, ByName, Listing);
    const { kind, prefix, afterKind, afterId = '', limit } = query;
    return listEntities(args, of, { kind, prefix, after: afterKind === undefined ? undefined : { kind: afterKind, id: afterId }, limit });
  });

  app.get('/api/deployments/:name/entities/:kind/:id', async (request) => {
    const { of, params } = await addressed(args, request, ByEntity);
    return readEntity(args, of, params);
  });

  app.delete('/api/deployments/:name/entities/:kind/:id', async (request) => {
    const { of, params } = await addressed(args, request, ByEntity);
    const { deployment, entity } = await deployments.locate(of, params);
    await deployments.routes(deployment).removeEntity(entity, ASK);
    return { ...of, ...entity, deleted: true };
  });
}

function callRoutes(app: FastifyInstance, args: GatewayArgs): void {
  const { deployments } = args;
  acceptMislabelledJson(app);

  /** The workers of a full tenant get no turns, so its calls would only time out. */
  async function admit({ tenant }: Named): Promise<void> {
    const at = args.host.clock.wall();
    if ((await fullTenants(args.services, at)).includes(tenant)) await admitBytes(args.services, tenant, 0, at);
  }

  app.post('/api/deployments/:name/:kind/:id', async (request) => {
    const { by, of, params } = await addressed(args, request, ByEntity);
    const { calls, timeoutMs } = parse(Calls, request.body);
    await admit(of);
    return deployments.call(of, params, calls, timeoutMs, by.keyId);
  });

  app.post('/api/deployments/:name/:kind/:id/:message', async (request, reply) => {
    const { by, of, params } = await addressed(args, request, ByMessage);
    const { payload, key: inBody, timeoutMs } = parse(OneCall, request.body ?? {});
    const { 'idempotency-key': given = inBody, 'last-event-id': position } = parse(CallHeaders, request.headers);
    await admit(of);
    const send = (key?: string): Promise<CallOutcomes> =>
      deployments.call(of, params, [{ message: params.message, payload, key }], timeoutMs, by.keyId);
    const outcomeOf = ({ outcomes: [first] }: CallOutcomes): CallOutcomes['outcomes'][number] => {
      if (first !== undefined) return first;
      throw new GridError('ENTITY_TIMEOUT', `${params.kind}/${params.id} did not answer '${params.message}' within ${timeoutMs} ms`, {
        fix: `repeat the call with the same Idempotency-Key; \`corpgrid deployments show ${of.name}\` says what it waits for`,
      });
    };
    if (/^(?!.*application\/json).*text\/event-stream/.test(request.headers.accept ?? '')) {
      const key = given ?? args.randomId();
      return streamCall(args, reply, of, { kind: params.kind, id: params.id, key, position, send: () => send(key) }, outcomeOf);
    }
    const outcome = outcomeOf(await send(given));
    if (outcome.error === undefined) return { reply: outcome.reply ?? null };
    return reply.code(ERRORS[outcome.error.code as ErrorCode].status).send({ ...outcome.error, requestId: request.id });
  });
}
