import type { FastifyInstance } from 'fastify';

import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import type { CoordinatorSummary } from '#contract/api/coordinators.ts';
import type { NodeRow } from '#runtime/cluster/cluster-store.ts';
import { failureText, isStandby, lacksStorage, linkOf } from '#runtime/cluster/serving-side.ts';
import { GridError } from '#runtime/errors.ts';

import { isForwarded } from '../http/client-address.ts';
import type { GatewayArgs } from '../context.ts';
import { isRemote } from '../http/requests.ts';
import { routeOf, type Serve } from '../http/router.ts';

const API = /^\/(?:api|v1)\//;

/** Lists the coordinators, and refuses the API's other requests while this one is on standby. */
export function coordinatorRoutes(app: FastifyInstance, serve: Serve, { cluster, trustedProxies }: GatewayArgs): void {
  app.addHook('onRequest', (request, reply, done) => {
    if (isRemote(request.raw)) cluster?.contact.note();
    const reason = cluster?.standby ?? null;
    if (reason === null || !API.test(request.url) || routeOf(request)?.onStandby) return done();
    // nginx avoids a server after a broken connection, but not after a 503, which a serving coordinator may send too. It cannot repeat a
    // request with a body, so that one gets the 503, on which a client tries its other addresses.
    if (/^(GET|HEAD)$/.test(request.method) && isForwarded(request.ip, request.headers, trustedProxies))
      return void reply.hijack().raw.destroy();
    // A load balancer chooses again for a new connection.
    void reply.headers({ [STANDBY_HEADER]: '1', connection: 'close' });
    done(new GridError('UNREACHABLE', reason, { fix: 'use another coordinator; `corpgrid doctor` says how to repair this one' }));
  });

  serve('GET /api/coordinators', () => {
    const nodes = (cluster?.nodes ?? []).toSorted((a, b) => a.address.localeCompare(b.address));
    return nodes.map((node) => summaryOf(node, nodes));
  });
}

function summaryOf(node: NodeRow, nodes: readonly NodeRow[]): CoordinatorSummary {
  const links = nodes.flatMap((other) => {
    const cause = linkOf(node, other)?.failure;
    return cause === undefined ? [] : [{ to: other.address, failure: cause && { cause, message: failureText(cause) } }];
  });
  const state = isStandby(node) ? 'standby' : node.status === 'up' ? 'serving' : 'leaving';
  return {
    id: node.id,
    address: node.address,
    state,
    links,
    ...(lacksStorage(node) && { lacksStorage: true }),
  };
}
