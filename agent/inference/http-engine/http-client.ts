import { createParser } from 'eventsource-parser';
import type { Dispatcher } from 'undici';
import { z } from 'zod';

import type { GenerationFailure } from '#contract/inference/generation-end.ts';
import { parseJson } from '#contract/json-value.ts';

/** The maximum number of characters in one event or in a non-streamed response. */
const MAX_RESPONSE_LENGTH = 8 * 1024 * 1024;

/** A failure of a request to an HTTP engine. */
export class ServedError extends Error {
  readonly code: GenerationFailure;
  readonly retryAfterMs: number | undefined;
  /** The HTTP status, if there was a response. */
  readonly status: number | undefined;

  constructor(code: GenerationFailure, message: string, options: { cause?: unknown; retryAfterMs?: number; status?: number } = {}) {
    super(message, options);
    this.code = code;
    this.retryAfterMs = options.retryAfterMs;
    this.status = options.status;
  }
}

export function undefinedIfUnsupported(error: unknown): undefined {
  if (error instanceof ServedError && error.code === 'UNSUPPORTED') return undefined;
  throw error;
}

const Message = z.union([z.string(), z.object({ message: z.string() }).transform(({ message }) => message)]);
/** Most servers report an error in `error`. SGLang uses `message`, and FastAPI `detail`. */
const ErrorBody = z.object({ error: Message, message: Message, detail: Message }).partial();

const Name = z.string().optional().catch(undefined);
/** The fields by which a response says what has computed it. */
export const AnswerNames = z.object({ model: Name, system_fingerprint: Name });
export type AnswerNames = z.infer<typeof AnswerNames>;

export interface HttpClient {
  /** @throws ServedError if the status is not 200, or the body does not match `schema` */
  get<T>(path: string, schema: z.ZodType<T>, signal: AbortSignal): Promise<T>;
  /** As `get`, for a response whose body does not matter. */
  probe(path: string, signal: AbortSignal): Promise<unknown>;
  post<T>(path: string, body: unknown, schema: z.ZodType<T>, signal: AbortSignal): Promise<T>;
  /**
   * Yields the data of server-sent events until the stream ends. A caller that stops reading applies back-pressure.
   *
   * @param onComment called for each comment, which servers send as a keep-alive
   */
  events(path: string, body: unknown, signal: AbortSignal, onComment?: () => void): AsyncGenerator<string>;
  /** Yields the lines of a stream that has one JSON document per line. */
  lines(path: string, body: unknown, signal: AbortSignal): AsyncGenerator<string>;
}

/**
 * @param base with or without a path; paths are appended to it
 * @param key a bearer token
 * @param dispatcher makes the connections to a server in a sandbox
 */
export function createHttpClient(base: string, key: string | undefined, dispatcher?: Dispatcher): HttpClient {
  const root = base.replace(/\/+$/, '');
  const headers = { 'content-type': 'application/json', ...(key === undefined ? {} : { authorization: `Bearer ${key}` }) };

  async function request(path: string, body: unknown, signal: AbortSignal): Promise<Response> {
    let response: Response;
    try {
      // Redirects are refused, because they could send prompts to an unintended server.
      const how = body === undefined ? { method: 'GET' } : { method: 'POST', body: JSON.stringify(body) };
      response = await fetch(`${root}${path}`, { ...how, headers, signal, redirect: 'error', dispatcher: dispatcher as never });
    } catch (cause) {
      throw new ServedError('UPSTREAM', `the server cannot be reached: ${causeOf(cause)}`, { cause });
    }
    if (response.status === 200) return response;
    const text = await readText(response).catch(() => '');
    throw errorOf(response, text);
  }

  return {
    get: async (path, schema, signal) => parse(schema, await readText(await request(path, undefined, signal))),
    probe: async (path, signal) => readText(await request(path, undefined, signal)),
    post: async (path, body, schema, signal) => parse(schema, await readText(await request(path, body, signal))),
    async *events(path, body, signal, onComment) {
      const response = await request(path, body, signal);
      const data: string[] = [];
      let tooLarge = false;
      const parser = createParser({
        onEvent: (event) => void data.push(event.data),
        onComment: () => onComment?.(),
        onError: (error) => void (tooLarge ||= error.type === 'max-buffer-size-exceeded'),
        maxBufferSize: MAX_RESPONSE_LENGTH,
      });
      for await (const text of streamedText(response)) {
        parser.feed(text);
        if (tooLarge) throw eventTooLarge();
        yield* data.splice(0);
      }
    },
    async *lines(path, body, signal) {
      let rest = '';
      for await (const text of streamedText(await request(path, body, signal))) {
        const [first = '', ...others] = text.split('\n');
        const lines = [rest + first, ...others];
        rest = lines.pop() ?? '';
        if (rest.length > MAX_RESPONSE_LENGTH) throw eventTooLarge();
        yield* lines.filter((line) => line.trim() !== '');
      }
      if (rest.trim() !== '') yield rest;
    },
  };
}

function eventTooLarge(): ServedError {
  return new ServedError('UPSTREAM', `the server sent an event of more than ${MAX_RESPONSE_LENGTH} characters`);
}

async function* streamedText(response: Response): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  try {
    for await (const chunk of (response.body ?? []) as AsyncIterable<Uint8Array> | Uint8Array[])
      yield decoder.decode(chunk, { stream: true });
  } catch (cause) {
    throw new ServedError('UPSTREAM', `the stream was interrupted: ${causeOf(cause)}`, { cause });
  }
}

async function readText(response: Response): Promise<string> {
  let text = '';
  for await (const piece of streamedText(response)) {
    text += piece;
    if (text.length > MAX_RESPONSE_LENGTH) throw new ServedError('UPSTREAM', `the server sent more than ${MAX_RESPONSE_LENGTH} characters`);
  }
  return text;
}

/** @throws ServedError if the text is not JSON or does not match the schema */
export function parse<T>(schema: z.ZodType<T>, text: string): T {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw new ServedError('UPSTREAM', "the server's response is not JSON", { cause });
  }
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  throw new ServedError('UPSTREAM', `the server's response is invalid: ${issue?.path.join('.')}: ${issue?.message}`);
}

function errorOf(response: Response, text: string): ServedError {
  const { error, message, detail } = ErrorBody.safeParse(parseJson(text)).data ?? {};
  // Any other text may be a proxy's error page.
  const reason = error ?? message ?? detail ?? text.slice(0, 500);
  const seconds = Number(response.headers.get('retry-after'));
  const wait = Number.isFinite(seconds) && seconds > 0 ? { retryAfterMs: Math.min(seconds, 3600) * 1000 } : {};
  // OpenAI's API also answers 429 when the account's credit is used up, which no retry changes.
  const code = text.includes('"insufficient_quota"') ? 'UPSTREAM' : codeOf(response.status, reason);
  return new ServedError(code, `${response.status}: ${reason}`, { ...wait, status: response.status });
}

/** The statuses with which a server reports that it lacks the route, or that its model does not support the request. */
const UNSUPPORTED_STATUSES: ReadonlySet<number> = new Set([404, 405, 501]);

/** Classifies a server's error, of which only the status and the words are known. */
export function codeOf(status: number, reason: string): GenerationFailure {
  // OpenAI's API answers so if one request exceeds the tokens of a minute.
  if (status === 429) return reason.startsWith('Request too large') ? 'CONTEXT_LENGTH' : 'BUSY';
  // llama-server reports an input that exceeds an encoder's context as its own error.
  if (status === 500 && reason.includes('is too large to process')) return 'CONTEXT_LENGTH';
  // That is also how it reports a chat with an embedding model or an image without a projector, and how servers report the refusal of a template.
  if (UNSUPPORTED_STATUSES.has(status) || (status === 500 && /logits computation|input is not supported/.test(reason)))
    return 'UNSUPPORTED';
  if (status === 500 && /jinja|TemplateError|roles must alternate|parse tool call arguments/i.test(reason)) return 'PROMPT';
  // The reply has left the format that llama-server should have enforced.
  if (status === 500 && /Failed to parse input at pos|does not match the expected/.test(reason)) return 'GRAMMAR';
  if (status !== 400 && status !== 413 && status !== 422) return 'UPSTREAM';
  if (/context|too (long|many tokens)|maximum.*tokens/i.test(reason)) return 'CONTEXT_LENGTH';
  if (/grammar|schema/i.test(reason)) return 'GRAMMAR';
  if (/content.?(filter|policy)/i.test(reason)) return 'CONTENT_FILTER';
  return 'PROMPT';
}

function causeOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? error.cause.message || error.message : error.message;
}
