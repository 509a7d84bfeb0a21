import type { Socket } from 'socket.io-client';

import type { Answer } from '#contract/api/live.ts';
import { ERRORS, type ErrorCode } from '#runtime/errors.ts';
import { apiHeaders } from '#sdk/client/api/transport.ts';

import type { Row } from './matrix.ts';
import type { Scene } from './scene.ts';

/** A request without a response after this long counts as a hang. */
const HANG_MS = 60_000;

export interface Request {
  readonly method: string;
  /** The route's pattern, and the encoded values of its parameters. */
  readonly pattern: string;
  readonly params: readonly string[];
  readonly query: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  /** A string or bytes are sent as they are. */
  readonly body: unknown;
}

export interface Outcome {
  readonly status: number;
  readonly text: string;
}

const PARAMETER = /:\w+|\*/g;

export async function bodyOf(scene: Scene, { body }: Row): Promise<unknown> {
  return typeof body === 'function' ? body(scene) : body;
}

/** The valid request of a row, with newly created resources. */
export async function requestOf(scene: Scene, route: string, row: Row): Promise<Request> {
  const [method = '', pattern = ''] = route.split(' ');
  const first = (await row.of?.(scene)) ?? '';
  const params = [...pattern.matchAll(PARAMETER)].map((_, index) => (index === 0 ? first : '0'));
  return { method, pattern, params, query: row.query ?? {}, body: await bodyOf(scene, row) };
}

export async function send(
  { url }: Scene,
  key: string | undefined,
  { method, pattern, params, query, headers, body }: Request,
): Promise<Outcome> {
  const values = [...params];
  const hasOwnType = body instanceof FormData || body instanceof Blob;
  const isRaw = typeof body === 'string' || hasOwnType || body instanceof Uint8Array;
  const response = await fetch(
    `${url}${pattern.replaceAll(PARAMETER, () => values.shift() ?? '')}?${new URLSearchParams(query).toString()}`,
    {
      method,
      headers: {
        ...apiHeaders(key),
        ...(body !== undefined && !hasOwnType && { 'content-type': 'application/json' }),
        ...headers,
      },
      ...(body !== undefined && { body: isRaw ? body : JSON.stringify(body) }),
      signal: AbortSignal.timeout(HANG_MS),
    },
  );
  return { status: response.status, text: await response.text() };
}

/** Emits an event whose payload is this JSON text, and gives its acknowledgement the status that HTTP would have. */
export async function emit(socket: Socket, event: string, json: string): Promise<Outcome> {
  // The client's encoder overflows the stack on deeply nested values, so the text replaces a placeholder in the encoded packet.
  const { engine } = socket.io;
  const write: typeof engine.write = (Object.getPrototypeOf(engine) as typeof engine).write.bind(engine);
  engine.write = (packet: string, ...rest) =>
    write(
      packet.replace('"@payload"', () => json || 'null'),
      ...rest,
    );
  const acknowledged = socket.timeout(HANG_MS).emitWithAck(event, '@payload') as Promise<Answer<unknown>>;
  engine.write = write;
  const answer = await acknowledged;
  return { status: answer.ok ? 200 : ERRORS[answer.error.code as ErrorCode].status, text: JSON.stringify(answer) };
}
