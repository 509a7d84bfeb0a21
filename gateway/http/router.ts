import type { FastifyInstance, FastifyReply, FastifyRequest, RouteShorthandOptions } from 'fastify';
import type { z } from 'zod';

import { hideModels } from '#contract/inference/hidden-models.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { NO_KEY, type ParamsIn, type ResponseOf, type Route, type Sendable } from '#contract/routes/route.ts';

import { type DeclaredRoutes, ROUTES } from '../access/actions.ts';
import { denial } from '../access/permissions.ts';
import type { GatewayArgs } from '../context.ts';
import { handleOnce, REPLAYED_HEADER } from './repeated-requests.ts';
import { callerOf, parse, tenantScope } from './requests.ts';

type RouteName = keyof DeclaredRoutes;
type Parsed<R, Part extends string, Raw> = R extends { unparsed: true } ? Raw : R extends Record<Part, z.ZodType<infer T>> ? T : Raw;

interface Caller {
  readonly by: Principal;
  /** The only tenant whose resources the caller may use; null for an admin. */
  readonly scope: string | null;
}

/** A request whose key, role and input have been checked. So has the owner of a job in its path. Its handler checks the tenant. */
export type Checked<Name extends RouteName, R = DeclaredRoutes[Name]> = {
  readonly params: Parsed<R, 'params', Record<ParamsIn<Name>, string>>;
  readonly query: Parsed<R, 'query', Record<string, unknown>>;
  readonly body: Parsed<R, 'body', unknown>;
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
} & (R extends { roles: typeof NO_KEY } | { acceptsToken: true } ? unknown : Caller);

type Result<Name extends RouteName> = Sendable<ResponseOf<DeclaredRoutes[Name]>> | FastifyReply;

/** Registers the handler of a declared route. The handler returns the response's body, or `reply` if it sends the response itself. */
export type Serve = <Name extends RouteName>(
  name: Name,
  handle: NoInfer<(checked: Checked<Name>) => Result<Name> | Promise<Result<Name>>>,
  options?: RouteShorthandOptions,
) => void;

export function createRouter(
  app: FastifyInstance,
  args: Pick<GatewayArgs, 'tenants' | 'knownKeys' | 'host' | 'jobOwners' | 'services'>,
): Serve {
  return (name, handle, options) => {
    const route = ROUTES.get(name) as Route;
    const [method = '', url = ''] = name.split(' ');
    const jobUse = url.startsWith('/api/jobs/:id') ? (route.jobUse ?? (method === 'GET' ? 'read' : 'change')) : undefined;

    async function handler(request: FastifyRequest, reply: FastifyReply): Promise<unknown> {
      const by = route.roles === NO_KEY || route.acceptsToken ? undefined : await callerOf(args, request);
      // `guardRoutes` has checked the role only if the key was valid before the body arrived.
      const refusal = by && denial(by, name);
      if (refusal !== undefined) throw refusal;
      const params = route.params ? parse(route.params, request.params) : request.params;
      const query = route.query && !route.unparsed ? parse(route.query, request.query) : request.query;
      const body = route.body && !route.unparsed ? parse(route.body, request.body ?? {}, route.bodyError) : request.body;
      if (by !== undefined && jobUse !== undefined) await args.jobOwners.require(by, (params as { id: string }).id, jobUse);
      if (route.status !== undefined) void reply.code(route.status);
      const run = (): unknown =>
        (handle as (checked: unknown) => unknown)({ by, scope: by && tenantScope(by), params, query, body, request, reply });
      const result = route.takesIdempotencyKey
        ? handleOnce(args.services.store, request, args.host.clock.wall(), run, () => void reply.header(REPLAYED_HEADER, 'true'))
        : run();
      return by?.models !== undefined && /^\/api\/(jobs|models)/.test(url) ? hideModels(await result, by.models, '') : result;
    }

    if (!route.streamed) return void app.route({ ...options, method, url, handler });
    void app.register(async (context) => {
      context.removeAllContentTypeParsers();
      context.addContentTypeParser('*', (_request, _payload, done) => done(null));
      context.route({ ...options, method, url, handler });
    });
  };
}

/** The name of the route that serves a request, as in `GET /api/jobs/:id`. */
export function routeNameOf({ method, routeOptions }: FastifyRequest): string {
  return `${method === 'HEAD' ? 'GET' : method} ${routeOptions.url}`;
}

/** Undefined for the web UI and for an unknown URL. */
export function routeOf(request: FastifyRequest): Route | undefined {
  return ROUTES.get(routeNameOf(request));
}
