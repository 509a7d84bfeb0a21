import type { FastifyReply } from 'fastify';

import type { ServerSigns } from '#contract/inference/generation-end.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import { whenClosed } from '../http/requests.ts';
import { RateLimited } from './admission.ts';
import type { HttpReply } from './dialect.ts';

/** A response that is not streamed and is still being computed. */
export interface Whole {
  readonly headers: Readonly<Record<string, string>>;
  readonly over: Promise<HttpReply & { readonly device?: string; readonly signs?: ServerSigns | undefined }>;
  cancel(): void;
}

export function readyWhole(body: object, headers: Whole['headers'] = {}): Whole {
  return { headers, cancel() {}, over: Promise.resolve({ status: 200, body }) };
}

/** Starts `next` when `first` has succeeded. */
export function followedBy(first: Whole, next: () => Promise<Whole>): Whole {
  let current = first;
  let isCancelled = false;
  return {
    headers: first.headers,
    cancel() {
      isCancelled = true;
      current.cancel();
    },
    over: first.over.then(async (reply) => {
      if (reply.status !== 200) return reply;
      current = await next();
      if (isCancelled) current.cancel();
      return current.over;
    }),
  };
}

/** The headers that tell a refused client when to retry. */
export function retryHeaders(error: unknown, status: number): Record<string, string> {
  if (error instanceof RateLimited) {
    const { headers, retryAfterMs, limit } = error.admission;
    return {
      ...headers,
      'retry-after': String(Math.max(1, Math.ceil(retryAfterMs / 1_000))),
      'retry-after-ms': String(Math.ceil(retryAfterMs)),
      // The official clients would otherwise retry, or wait for the next month.
      ...(limit === 'budget' && { 'x-should-retry': 'false' }),
    };
  }
  const { retryAfterMs = 1_000 } = Refusal.is(error) ? error : {};
  return status === 429 || status === 503 || status === 529 ? { 'retry-after': String(Math.ceil(retryAfterMs / 1_000)) } : {};
}

export async function sendError(reply: FastifyReply, { status, body, cause }: HttpReply): Promise<FastifyReply> {
  return reply.code(status).headers(retryHeaders(cause, status)).send(body);
}

/** Writes the headers and bypasses Fastify from then on: its reply pipeline costs as much as producing a short response. */
export function writeHead(reply: FastifyReply, headers: Readonly<Record<string, string | number>>, device: string | null): void {
  reply.hijack();
  const own = { 'x-content-type-options': 'nosniff', 'x-request-id': reply.request.id };
  reply.raw.writeHead(200, device === null ? { ...own, ...headers } : { ...own, ...headers, 'x-corpgrid-device': device });
}

/** Sends a response when it is complete. The work is cancelled if the client disconnects. */
export async function sendWhole(reply: FastifyReply, whole: Whole): Promise<FastifyReply> {
  whenClosed(reply.raw, () => {
    if (!reply.raw.writableFinished) whole.cancel();
  });
  const { status, body, cause, device } = await whole.over;
  if (reply.raw.destroyed) return reply.hijack();
  if (status === 200) {
    const text = JSON.stringify(body);
    const about = {
      'content-type': 'application/json; charset=utf-8',
      'content-length': Buffer.byteLength(text),
      'openai-processing-ms': Math.round(reply.elapsedTime),
    };
    writeHead(reply, { ...about, ...whole.headers }, device ?? null);
    reply.raw.end(text);
    return reply;
  }
  if (device !== undefined) void reply.header('x-corpgrid-device', device);
  return reply
    .code(status)
    .headers({ ...whole.headers, ...retryHeaders(cause, status) })
    .send(body);
}
