import type {
  Call,
  CallOutcomes,
  Calls,
  DeploymentDetail,
  DeploymentLimits,
  DeploymentLogs,
  DeploymentSummary,
  EntityDetail,
  EntitySummary,
  LimitsChange,
  NewVersion,
  Retried,
  Rollback,
  SetAsideMessage,
} from '#contract/api/deployments.ts';

import { type Query, type Verbs, withQuery } from './transport.ts';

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
  /** That of the last part which an earlier request has received. */
  readonly position: string | undefined;
  readonly timeoutMs: number;
}

function pathOf({ name, tenant }: DeploymentAddress, segments: readonly (string | number)[] = [], query: Query = {}): string {
  return withQuery(`/api/deployments/${[name, ...segments].map((segment) => encodeURIComponent(segment)).join('/')}`, { tenant, ...query });
}

/** Deployments and their entities. */
export function deploymentRoutes({ get, json, open, post, put, remove }: Verbs) {
  return {
    deployments: (tenant?: string) => get<DeploymentSummary[]>('/api/deployments', { tenant }),
    deployment: (at: DeploymentAddress) => get<DeploymentDetail>(pathOf(at)),
    // The workers of a deployment keep the default memory limit, and released coordinators refuse `autoMemory`.
    deploy: (at: DeploymentAddress, version: NewVersion) =>
      put<DeploymentSummary>(pathOf(at), { ...version, spec: { ...version.spec, autoMemory: undefined } }),
    rollback: (at: DeploymentAddress, to: Rollback) => post<DeploymentSummary>(pathOf(at, ['rollback']), to),
    deleteDeployment: (at: DeploymentAddress) => remove<{ name: string; tenant: string }>(pathOf(at)),
    deploymentLogs: (at: DeploymentAddress, after?: number, entity?: EntityName) =>
      get<DeploymentLogs>(pathOf(at, ['logs'], { after, kind: entity?.kind, id: entity?.id })),
    setAside: (at: DeploymentAddress, after?: number) => get<SetAsideMessage[]>(pathOf(at, ['set-aside'], { after })),
    retryMessage: (at: DeploymentAddress, number: number) => put<{ number: number }>(pathOf(at, ['retry', number]), undefined),
    retryAllMessages: (at: DeploymentAddress) => put<Retried>(pathOf(at, ['retry']), undefined),
    setDeploymentLimits: (at: DeploymentAddress, change: LimitsChange) => put<DeploymentLimits>(pathOf(at, ['limits']), change),
    discardMessage: (at: DeploymentAddress, number: number) => remove<{ number: number }>(pathOf(at, ['set-aside', number])),
    entities: (at: DeploymentAddress, query: Query = {}) => get<EntitySummary[]>(pathOf(at, ['entities'], query)),
    entity: (at: DeploymentAddress, { kind, id }: EntityName) => get<EntityDetail>(pathOf(at, ['entities', kind, id])),
    deleteEntity: (at: DeploymentAddress, { kind, id }: EntityName) => remove<EntityName>(pathOf(at, ['entities', kind, id])),
    /** Responds with server-sent events, or an older coordinator with JSON. The headers come within ten seconds. */
    openCall(
      at: DeploymentAddress,
      { kind, id }: EntityName,
      { message, payload, key, position, timeoutMs }: StreamedCall,
      signal: AbortSignal,
    ) {
      const isAscii = /^[!-~]+$/.test(key);
      const body = { payload, timeoutMs, ...(!isAscii && { key }) };
      const headers = {
        accept: 'text/event-stream',
        ...(isAscii && { 'idempotency-key': key }),
        ...(position !== undefined && { 'last-event-id': position }),
      };
      return open({ method: 'POST', path: pathOf(at, [kind, id, message]), headers, body, signal, failoverMs: 2 * CALL_MARGIN_MS });
    },
    callEntity(at: DeploymentAddress, { kind, id }: EntityName, body: Calls & { timeoutMs: number }, signal?: AbortSignal) {
      const failoverMs = body.calls.every(({ key }) => key !== undefined) ? body.timeoutMs + CALL_MARGIN_MS : undefined;
      return json({ method: 'POST', path: pathOf(at, [kind, id]), body, signal, failoverMs, isCall: true }) as Promise<CallOutcomes>;
    },
  };
}
