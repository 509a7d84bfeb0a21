import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { ASK, deploymentId, type DeploymentName as Named, summaryOf } from '#actors/deployment/deployment-service.ts';
import { listEntities, listSetAside, readDeployment, readEntity, readLogs } from '#actors/deployment/deployment-views.ts';
import type { Resolution } from '#actors/deployment/deployment.protocol.ts';
import { EntityWatchers } from '#actors/deployment/entity-watchers.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import { admitBytes, fullTenants } from '#actors/services/storage/admit-bytes.ts';
import { type CallOutcomes, type DeploymentDetail, IdempotencyKey } from '#contract/api/deployments.ts';
import { type Caller, mayChange, mayRead } from '#contract/api/owner-check.ts';
import { ERRORS, type ErrorCode, GridError } from '#runtime/errors.ts';
import { deploymentOwner } from '#store/deployments.ts';

import type { GatewayArgs } from '../context.ts';
import { acceptModelJson } from '../http/limits.ts';
import { parse } from '../http/requests.ts';
import { type Checked, createRouter, type Serve } from '../http/router.ts';
import { streamCall } from './call-stream.ts';
import { tenantOf } from './secret-routes.ts';
import { shardsWait } from './shards-wait.ts';
import { streamStates } from './watch-stream.ts';

const CallHeaders = z.object({ 'idempotency-key': IdempotencyKey.optional(), 'last-event-id': z.string().optional() });

type Request = Pick<Checked<'GET /api/deployments/:name'>, 'by' | 'params' | 'query'>;

/** A name means the deployment of the key's tenant. An admin names another tenant with `tenant`. */
function deploymentNameOf({ by, params, query }: Request): Named {
  return { tenant: tenantOf(by, query.tenant), name: params.name };
}

/** As `deploymentNameOf`, for what colleagues may not do. @throws GridError FORBIDDEN */
async function ownedBy({ services }: GatewayArgs, request: Request, check = mayChange): Promise<Named> {
  const named = deploymentNameOf(request);
  const owner = deploymentOwner(await services.store.findDeployment(deploymentId(named)));
  if (owner !== undefined) requireOwner(request.by, owner, `the deployment ${named.name}`, check);
  return named;
}

function detailOf(args: GatewayArgs, named: Named, by: Caller): Promise<DeploymentDetail> {
  return readDeployment(args, named, by, async (job) => {
    // The job may not exist yet.
    const wait = await shardsWait(args, job).catch(() => undefined);
    const text = wait && [wait, ...(wait.lacks ?? []), ...(wait.queue?.obstacles ?? [])].map((part) => part.text).join('; ');
    return wait?.queue === undefined ? text : `the suitable machines are full: ${text}`;
  });
}

/** Deployments, their entities, and calls of these (docs/programs/durable-actors.md). */
export function deploymentRoutes(app: FastifyInstance, serve: Serve, args: GatewayArgs): void {
  const { deployments, services } = args;

  serve('GET /api/deployments', async ({ query: { tenant }, by, scope }) => {
    const rows = await services.store.listDeployments(tenant === undefined ? scope : tenantOf(by, tenant));
    return rows.filter(({ versions }) => versions !== null).map((row) => summaryOf(row, by));
  });

  serve('PUT /api/deployments/:name', async ({ params, query, body: version, by }) => {
    const named = deploymentNameOf({ by, params, query });
    const full = await args.diskFull();
    if (full !== null) throw full;
    // Admitting zero bytes only checks that the storage quota is not used up.
    await admitBytes(services, named.tenant, 0, args.host.clock.wall());
    return deployments.deploy(named, version, by);
  });

  serve('GET /api/deployments/:name', (checked) => detailOf(args, deploymentNameOf(checked), checked.by));

  serve('GET /api/deployments/:name/options', async (checked) => deployments.inheritedOptions(await ownedBy(args, checked), checked.by));

  serve('DELETE /api/deployments/:name', async ({ params, query, by }) => {
    const named = await ownedBy(args, { by, params, query });
    await deployments.remove(named);
    return { ...named, deleted: true };
  });

  serve('POST /api/deployments/:name/rollback', async ({ params, query, body: { id = args.randomId(), version }, by }) => {
    const named = await ownedBy(args, { by, params, query });
    return deployments.rollback(named, { id, version }, by);
  });

  serve('GET /api/deployments/:name/logs', async ({ params, query, by }) => {
    const named = await ownedBy(args, { by, params, query }, mayRead);
    const { after, kind, id } = query;
    if (kind !== undefined && id !== undefined) return readLogs(args, named, after, { kind, id });
    if (kind === undefined && id === undefined) return readLogs(args, named, after);
    throw new GridError('BAD_REQUEST', 'is missing', { path: id === undefined ? 'id' : 'kind', fix: 'name an entity by its kind and id' });
  });

  serve('GET /api/deployments/:name/set-aside', async (checked) =>
    listSetAside(args, await ownedBy(args, checked, mayRead), checked.query.after ?? 0),
  );

  serve('PUT /api/deployments/:name/limits', async ({ params, query, body: change, by }) => {
    const named = deploymentNameOf({ by, params, query });
    await deployments.routes((await deployments.find(named)).id).setLimits(change, ASK);
    return (await deployments.find(named)).limits;
  });

  serve('PUT /api/deployments/:name/retry', async (checked) => deployments.retryAll(await ownedBy(args, checked)));

  async function resolveSetAside(checked: Checked<'DELETE /api/deployments/:name/set-aside/:number'>, action: Resolution) {
    const named = await ownedBy(args, checked);
    const { number } = checked.params;
    await deployments.routes((await deployments.find(named)).id).resolve({ number, action }, ASK);
    return { ...named, number };
  }
  serve('PUT /api/deployments/:name/retry/:number', (checked) => resolveSetAside(checked, checked.query.force ? 'force' : 'retry'));
  serve('DELETE /api/deployments/:name/set-aside/:number', (checked) => resolveSetAside(checked, 'discard'));

  entityRoutes(serve, args);
  void app.register(async (scope) => callRoutes(scope, args));
}

function entityRoutes(serve: Serve, args: GatewayArgs): void {
  const { deployments } = args;
  const watchers = new EntityWatchers(deployments, args.host.scheduler);

  serve('GET /api/deployments/:name/entities', async ({ params, query, by }) => {
    const named = await ownedBy(args, { by, params, query }, mayRead);
    const { kind, prefix, afterKind, afterId = '', limit } = query;
    return listEntities(args, named, {
      kind,
      prefix,
      after: afterKind === undefined ? undefined : { kind: afterKind, id: afterId },
      limit,
    });
  });

  serve('GET /api/deployments/:name/entities/:kind/:id', async (checked) =>
    readEntity(args, await ownedBy(args, checked, mayRead), checked.params),
  );

  serve('GET /api/deployments/:name/entities/:kind/:id/watch', async ({ params, query, by, reply }) => {
    const of = await ownedBy(args, { by, params, query }, mayRead);
    return streamStates(args, watchers, reply, { of, entity: params, format: query.format });
  });

  serve('DELETE /api/deployments/:name/entities/:kind/:id', async ({ params, query, by }) => {
    const named = await ownedBy(args, { by, params, query });
    const { deployment, entity } = await deployments.locate(named, params);
    await deployments.routes(deployment).removeEntity(entity, ASK);
    return { ...named, ...entity, deleted: true };
  });
}

function callRoutes(app: FastifyInstance, args: GatewayArgs): void {
  const { deployments } = args;
  const serve = createRouter(app, args);
  // A payload becomes text again at once, so `__proto__` is a key like any other.
  acceptModelJson(app, /^payload$/, 'ignore');

  /** Refuses the calls of a tenant whose storage quota is used up. Its entities get no turns, so the calls would only time out. */
  async function admit({ tenant }: Named): Promise<void> {
    const at = args.host.clock.wall();
    if ((await fullTenants(args.services, at)).includes(tenant)) await admitBytes(args.services, tenant, 0, at);
  }

  serve('POST /api/deployments/:name/:kind/:id', async ({ params, query, body: { calls, timeoutMs }, by }) => {
    const named = deploymentNameOf({ by, params, query });
    await admit(named);
    return deployments.call(named, params, calls, timeoutMs, by.keyId);
  });

  serve('POST /api/deployments/:name/:kind/:id/:message', async ({ params, query, body, by, request, reply }) => {
    const { payload, encoded, key: inBody, force, timeoutMs } = body;
    const named = deploymentNameOf({ by, params, query });
    const { 'idempotency-key': given = inBody, 'last-event-id': position } = parse(CallHeaders, request.headers);
    await admit(named);
    let why = '';
    async function send(key?: string): Promise<CallOutcomes> {
      const answer = await deployments.call(
        named,
        params,
        [{ message: params.message, payload, encoded, key, force }],
        timeoutMs,
        by.keyId,
      );
      const detail = answer.outcomes.length === 0 ? await detailOf(args, named, by).catch(() => undefined) : undefined;
      if (detail?.waiting !== undefined) why = `: ${detail.waiting}`;
      return answer;
    }
    const outcomeOf = ({ outcomes: [first] }: CallOutcomes): CallOutcomes['outcomes'][number] => {
      if (first !== undefined) return first;
      throw new GridError('ENTITY_TIMEOUT', `${params.kind}/${params.id} did not answer '${params.message}' within ${timeoutMs} ms${why}`, {
        fix: `repeat the call with the same Idempotency-Key; \`corpgrid deployments show ${named.name}\` says what it waits for`,
      });
    };
    if (/^(?!.*application\/json).*text\/event-stream/.test(request.headers.accept ?? '')) {
      const key = given ?? args.randomId();
      const call = { kind: params.kind, id: params.id, key, position, isEncoded: encoded !== undefined, send: () => send(key) };
      return streamCall(args, reply, named, call, outcomeOf);
    }
    const outcome = outcomeOf(await send(given));
    if (outcome.error === undefined) return { reply: outcome.encoded ?? outcome.reply ?? null };
    return reply.code(ERRORS[outcome.error.code as ErrorCode].status).send({ ...outcome.error, requestId: request.id });
  });
}
