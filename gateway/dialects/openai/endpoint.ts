import type { FastifyReply } from 'fastify';

import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { whenClosed } from '#gateway/http/requests.ts';
import { type Admitted, type Door, RateLimited } from '#gateway/inference/admission.ts';

import { modelNotFound, type OpenAiErrorReply } from './errors.ts';

const ASK = { timeoutMs: 5_000 };
/** Tokens that an answer is taken to have until it is there, when it may have more. */
const USUAL_TOKENS = 1_024;
const BYTES_PER_TOKEN = 4;
/** Answers that a header names. A reply may have hundreds, and clients refuse one whose headers have more than 8 or 16 KiB. */
const MOST_NAMED = 64;

/** What the endpoints of the OpenAI door work with. */
export interface OpenAiContext {
  readonly args: GatewayArgs;
  readonly door: Door;
}

/** A request to an endpoint, however it came: by HTTP or as a line of a batch. */
export interface Call {
  readonly by: Principal;
  readonly body: unknown;
  /** A UUID. The first answer has it for its name too: receipt and log are found by what the client was told. */
  readonly requestId: string;
  /** A line of a batch. */
  readonly isOfBatch?: boolean;
}

/** An answer that is on its way as a whole. */
export interface Whole {
  readonly headers: Readonly<Record<string, string>>;
  readonly over: Promise<{ readonly status: number; readonly body: object; readonly device?: string }>;
  cancel(): void;
}

/** A request that was let in to a model that exists. */
export interface Entered {
  readonly found: FoundModel;
  readonly admitted: Admitted;
}

/**
 * Reads a request that its key may still make. It counts from then on, whatever is wrong with it: reading one, with the patterns of its schemas, can
 * take longer than all else that is done for it here.
 *
 * @throws RateLimited, or what `parse` throws
 */
export async function read<T>({ door }: OpenAiContext, { by, body }: Call, parse: (body: unknown) => T): Promise<T> {
  await door.admit(by, () => 0);
  return parse(body);
}

/**
 * Lets a request in that was read.
 *
 * @param answerTokens that the request allows at most, over all choices
 * @throws GridError NOT_FOUND for the model; RateLimited
 */
export async function enter({ args, door }: OpenAiContext, { by, body }: Call, model: string, answerTokens: number): Promise<Entered> {
  const found = args.foundModels.find(model, args.host.clock.now()) ?? (await args.models.find(model, ASK));
  if (found === null) throw modelNotFound(model);
  const admitted = await door.admit(by, () => estimate(body, answerTokens), 0);
  return { found, admitted };
}

/** Of text we know the size and not yet the tokens. */
function estimate(body: unknown, answerTokens: number): number {
  return Math.ceil(JSON.stringify(body).length / BYTES_PER_TOKEN) + Math.min(answerTokens, USUAL_TOKENS);
}

export function newSeed({ args }: OpenAiContext): () => number {
  return () => Math.floor(args.host.random() * 0x1_0000_0000);
}

export function nowInSeconds({ args }: OpenAiContext): number {
  return Math.floor(args.host.clock.wall() / 1_000);
}

/** Names for so many choices of a request's reply; the receipt of each is found under its own. The header has the first of them. */
export function answerNames(
  { args }: OpenAiContext,
  { requestId }: Call,
  count: number,
): { names: string[]; headers: Record<string, string> } {
  const names = [requestId];
  while (names.length < count) names.push(args.randomId());
  return { names, headers: { 'x-corpgrid-receipt': names.slice(0, MOST_NAMED).join(', ') } };
}

/** When to come back, if the refusal says so. */
export function retryHeaders(error: unknown, status: number): Record<string, string> {
  if (error instanceof RateLimited) {
    const { headers, retryAfterMs } = error.admission;
    return {
      ...headers,
      'retry-after': String(Math.max(1, Math.ceil(retryAfterMs / 1_000))),
      'retry-after-ms': String(Math.ceil(retryAfterMs)),
    };
  }
  return status === 429 || status === 503 ? { 'retry-after': '1' } : {};
}

export async function sendError(reply: FastifyReply, { status, body }: OpenAiErrorReply): Promise<FastifyReply> {
  return reply.code(status).headers(retryHeaders(null, status)).send(body);
}

/** Writes the head of an answer that goes past Fastify from then on: its way costs a short answer as much as making it. */
export function writeHead(reply: FastifyReply, headers: Readonly<Record<string, string | number>>, device: string | null): void {
  reply.hijack();
  const own = { 'x-content-type-options': 'nosniff', 'x-request-id': reply.request.id };
  reply.raw.writeHead(200, device === null ? { ...own, ...headers } : { ...own, ...headers, 'x-corpgrid-device': device });
}

/** Answers a request with a whole answer. A client that leaves takes its work with it: nobody computes for a closed socket. */
export async function sendWhole(reply: FastifyReply, whole: Whole): Promise<FastifyReply> {
  whenClosed(reply.raw, () => {
    if (!reply.raw.writableFinished) whole.cancel();
  });
  const { status, body, device } = await whole.over;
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
    .headers({ ...whole.headers, ...retryHeaders(null, status) })
    .send(body);
}
