import type { IncomingMessage, ServerResponse } from 'node:http';

import type { FastifyReply, FastifyRequest } from 'fastify';
import type { z } from 'zod';

import { ASK } from '#actors/ask-deadlines.ts';
import type { Principal, TenantRef } from '#actors/tenant/tenant.protocol.ts';
import { NEW_KEY_FIX } from '#contract/api/key-state.ts';
import type { ProblemJson } from '#contract/api/live.ts';
import { explainIssues } from '#contract/explain.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { asRefusal } from '#runtime/database/connection-errors.ts';
import { GridError, isListed, statusOf } from '#runtime/errors.ts';
import { isOutOfSpace } from '#runtime/os/disk-space.ts';

import type { GatewayArgs } from '../context.ts';

/** Shared by all endpoints: authentication, request validation and error responses. */

export async function authenticate(tenants: TenantRef, key: string | undefined): Promise<Principal> {
  if (key === undefined || key === '') {
    throw new GridError('UNAUTHENTICATED', 'the request has no API key', {
      fix: 'send `Authorization: Bearer cg_…`; `corpgrid up` says where it stored an admin key',
    });
  }
  const principal = await tenants.authenticate(key, ASK);
  if (principal === null) throw new GridError('UNAUTHENTICATED', 'the key is unknown or revoked', { fix: NEW_KEY_FIX });
  return principal;
}

/** Like `authenticate`, but synchronous for a cached key. */
export function callerOf(
  { tenants, knownKeys, host }: Pick<GatewayArgs, 'tenants' | 'knownKeys' | 'host'>,
  request: FastifyRequest,
): Principal | Promise<Principal> {
  const key = bearerOf(request) ?? '';
  return knownKeys.find(key, host.clock.now()) ?? authenticate(tenants, key);
}

/** The API key of a request: the bearer token or, without one, the `x-api-key` header that Anthropic's clients send. */
export function bearerOf({ headers }: Pick<FastifyRequest, 'headers'>): string | undefined {
  const { authorization = '', 'x-api-key': apiKey } = headers;
  const bearer = /^bearer /i.test(authorization) ? authorization.slice(7).trim() : '';
  if (bearer !== '') return bearer;
  return typeof apiKey === 'string' ? apiKey.trim() : undefined;
}

/** Whether a request comes from another machine, directly or through a reverse proxy on this one. */
export function isRemote({ socket, headers }: IncomingMessage): boolean {
  return socket.remoteAddress !== socket.localAddress || headers['x-forwarded-for'] !== undefined;
}

/** Admins see every tenant's jobs. */
export function tenantScope(principal: Principal): string | null {
  return principal.role === 'admin' ? null : principal.tenant;
}

/** For usage and the audit log, which auditors see of every tenant too. Undefined means all tenants. */
export function reportScope({ role, tenant }: Principal): string | undefined {
  return role === 'admin' || role === 'auditor' ? undefined : tenant;
}

/** Parses untrusted input; the error names the field and what was expected. */
export function parse<T extends z.ZodType>(schema: T, value: unknown, code: 'BAD_REQUEST' | 'BAD_SPEC' = 'BAD_REQUEST'): z.output<T> {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const { path, message } = explainIssues(result.error);
  // That page lists every field of a spec.
  throw new GridError(code, message, code === 'BAD_SPEC' ? { path, fix: 'docs/reference/job-spec.md describes each field' } : { path });
}

/** The response body for an error. An unexpected error reveals no internals. */
export function problemOf(thrown: unknown, requestId?: string): ProblemJson {
  const error = asRefusal(thrown);
  const id = requestId === undefined ? {} : { requestId };
  if (!isListed(error)) {
    const refused = serverRefusal(error);
    if (refused !== null) return { code: refused.status === 413 ? 'TOO_LARGE' : 'BAD_REQUEST', message: refused.message, ...id };
    if (statusOf(error) === 503)
      return { code: 'UNREACHABLE', message: 'the grid could not serve this request right now', fix: 'try again', ...id };
    return { code: 'INTERNAL', message: 'the grid had an internal error', ...id };
  }
  return {
    code: error.code,
    message: error.message,
    ...(error.path === undefined ? {} : { path: error.path }),
    ...(error.fix === undefined ? {} : { fix: error.fix }),
    ...id,
  };
}

/** The error to report: a full data disk takes the embedded database down, and is then the cause of its failures. */
export async function causeOf(error: unknown, { diskFull }: Pick<GatewayArgs, 'diskFull'>): Promise<unknown> {
  const refusal = asRefusal(error);
  const isStorage = isOutOfSpace(error) || (Refusal.is(refusal) && (refusal.code === 'DATABASE' || refusal.code === 'ASK_TIMEOUT'));
  return (isStorage ? await diskFull() : null) ?? error;
}

export async function sendProblem(reply: FastifyReply, request: FastifyRequest, error: unknown): Promise<void> {
  await reply.code(httpStatusOf(error)).send(problemOf(error, request.id));
}

function httpStatusOf(error: unknown): number {
  return serverRefusal(error)?.status ?? statusOf(asRefusal(error));
}

/** Fastify's own errors: malformed JSON, too large, wrong media type. Their messages describe only the request. */
export function serverRefusal(error: unknown): { readonly status: number; readonly message: string } | null {
  if (!(error instanceof Error) || Refusal.is(error) || !('statusCode' in error)) return null;
  const { statusCode: status, message } = error;
  return typeof status === 'number' && status >= 400 && status < 500 ? { status, message } : null;
}

/**
 * Calls back when this response has ended for any reason. `close` is emitted only once and the client may leave at any time, so a listener
 * added later would wait for ever.
 */
export function whenClosed(raw: ServerResponse, then: () => void): void {
  if (raw.destroyed) queueMicrotask(then);
  else raw.once('close', then);
}

/** Is aborted when the client has left, and at the latest when the response has ended. */
export function untilClosed({ raw }: FastifyReply): AbortSignal {
  const closed = new AbortController();
  whenClosed(raw, () => closed.abort(new GridError('UNREACHABLE', 'the client has closed the connection')));
  return closed.signal;
}
