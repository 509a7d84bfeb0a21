import type { Call, Calls, LimitsChange, NewVersion, Rollback } from '#contract/api/deployments.ts';

import type { Query, RouteCalls } from './transport.ts';

/** How much longer than its own time limit a request with calls may take. It includes the upload of 1 MiB. */
const CALL_MARGIN_MS = 10_000;

/** Default tenant: that of the key. */
export interface DeploymentAddress {
  readonly name: string;
  readonly tenant?: string | undefined;
}

export interface EntityName {
  readonly kind: string;
  readonly id: string;
}

export interface StreamedCall extends Call {
  readonly key: string;
  /** The position of the last part which an earlier request has received. */
  readonly position: string | undefined;
  readonly timeoutMs: number;
}

const named = ({ name, tenant }: DeploymentAddress) => ({ params: { name }, query: { tenant } });

/** Deployments and their entities. */
export function deploymentRoutes({ call, open }: RouteCalls) {
  return {
    deployments: (tenant?: string) => call('GET /api/deployments', { query: { tenant } }),
    deployment: (at: DeploymentAddress) => call('GET /api/deployments/:name', named(at)),
    // The workers of a deployment keep the default memory limit.
    deploy: (at: DeploymentAddress, version: NewVersion) =>
      call('PUT /api/deployments/:name', { ...named(at), body: { ...version, spec: { ...version.spec, autoMemory: undefined } } }),
    inheritedOptions: (at: DeploymentAddress) => call('GET /api/deployments/:name/options', named(at)),
    rollback: (at: DeploymentAddress, to: Rollback) => call('POST /api/deployments/:name/rollback', { ...named(at), body: to }),
    deleteDeployment: (at: DeploymentAddress) => call('DELETE /api/deployments/:name', named(at)),
    deploymentLogs: (at: DeploymentAddress, after?: number, entity?: EntityName) =>
      call('GET /api/deployments/:name/logs', { params: at, query: { tenant: at.tenant, after, kind: entity?.kind, id: entity?.id } }),
    setAside: (at: DeploymentAddress, after?: number) =>
      call('GET /api/deployments/:name/set-aside', { params: at, query: { tenant: at.tenant, after } }),
    retryMessage: (at: DeploymentAddress, number: number, force = false) =>
      call('PUT /api/deployments/:name/retry/:number', {
        params: { ...at, number },
        query: { tenant: at.tenant, force: force ? 'true' : undefined },
      }),
    retryAllMessages: (at: DeploymentAddress) => call('PUT /api/deployments/:name/retry', named(at)),
    setDeploymentLimits: (at: DeploymentAddress, change: LimitsChange) =>
      call('PUT /api/deployments/:name/limits', { ...named(at), body: change }),
    discardMessage: (at: DeploymentAddress, number: number) =>
      call('DELETE /api/deployments/:name/set-aside/:number', { params: { ...at, number }, query: { tenant: at.tenant } }),
    entities: (at: DeploymentAddress, query: Query = {}) =>
      call('GET /api/deployments/:name/entities', { params: at, query: { tenant: at.tenant, ...query } }),
    entity: (at: DeploymentAddress, { kind, id }: EntityName) =>
      call('GET /api/deployments/:name/entities/:kind/:id', { params: { ...at, kind, id }, query: { tenant: at.tenant } }),
    deleteEntity: (at: DeploymentAddress, { kind, id }: EntityName) =>
      call('DELETE /api/deployments/:name/entities/:kind/:id', { params: { ...at, kind, id }, query: { tenant: at.tenant } }),
    /** Responds with server-sent events. The headers come within ten seconds. */
    openCall(
      at: DeploymentAddress,
      { kind, id }: EntityName,
      { message, encoded, key, force, position, timeoutMs }: StreamedCall,
      signal: AbortSignal,
    ) {
      const isAscii = /^[!-~]+$/.test(key);
      const body = { encoded, force, timeoutMs, ...(!isAscii && { key }) };
      const headers = {
        accept: 'text/event-stream',
        ...(isAscii && { 'idempotency-key': key }),
        ...(position !== undefined && { 'last-event-id': position }),
      };
      const request = { ...named(at), params: { ...at, kind, id, message }, headers, body, signal };
      return open('POST /api/deployments/:name/:kind/:id/:message', { ...request, failoverMs: 2 * CALL_MARGIN_MS });
    },
    /** Responds with server-sent events. `known` is the id of the last one that an earlier request has received. */
    openWatch(at: DeploymentAddress, { kind, id }: EntityName, format: 'json' | 'encoded', known: string | undefined, signal: AbortSignal) {
      const request = { params: { ...at, kind, id }, query: { tenant: at.tenant, format }, signal, failoverMs: 2 * CALL_MARGIN_MS };
      return open('GET /api/deployments/:name/entities/:kind/:id/watch', { ...request, headers: known ? { 'last-event-id': known } : {} });
    },
    callEntity(at: DeploymentAddress, { kind, id }: EntityName, body: Calls & { timeoutMs: number }, signal?: AbortSignal) {
      const failoverMs = body.calls.every(({ key }) => key !== undefined) ? body.timeoutMs + CALL_MARGIN_MS : undefined;
      const params = { ...at, kind, id };
      return call('POST /api/deployments/:name/:kind/:id', { ...named(at), params, body, signal, failoverMs, isCall: true });
    },
  };
}
