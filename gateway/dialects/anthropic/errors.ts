import { RateLimited } from '#gateway/inference/admission.ts';
import type { HttpReply } from '#gateway/inference/dialect.ts';
import { describeError, ModelRefused } from '#gateway/inference/errors.ts';
import { GridError } from '#runtime/errors.ts';

/** Errors in Anthropic's format. Clients choose the error class by status, and show `error.message`. */

const OVERLOADED = 529;

const TYPES: Readonly<Record<number, string>> = {
  401: 'authentication_error',
  403: 'permission_error',
  404: 'not_found_error',
  413: 'request_too_large',
  429: 'rate_limit_error',
  [OVERLOADED]: 'overloaded_error',
};

/** The request continues a conversation that the client expects the server to hold. The SDK then sends the whole conversation. */
export class ThreadNotFound extends GridError {
  constructor() {
    super('NOT_FOUND', 'The grid does not store threads.', { path: 'thread', fix: "Send the whole conversation, without 'thread'." });
  }
}

/** Formats any thrown value. For a defect the client gets only the request id. */
export function anthropicError(thrown: unknown, requestId: string): HttpReply {
  const { status, message } = statusAndMessage(thrown, requestId);
  const type = TYPES[status] ?? (status >= 500 ? 'api_error' : 'invalid_request_error');
  const details = thrown instanceof ThreadNotFound ? { details: { error_code: 'thread_not_found' } } : {};
  return { status, body: { type: 'error', error: { type, message, ...details }, request_id: requestId } };
}

function statusAndMessage(thrown: unknown, requestId: string): { status: number; message: string } {
  if (thrown instanceof ModelRefused) return { status: 400, message: refusalOf(thrown) };
  const { status, code, message } = describeError(thrown, requestId);
  // In this API 429 means the key's own limit, and 529 that the service has no capacity.
  const isOverloaded = (status === 429 && !(thrown instanceof RateLimited)) || (status === 503 && code !== 'MODEL_FAILED');
  return { status: isOverloaded ? OVERLOADED : status, message };
}

function refusalOf({ failure: { code, reason, promptTokens }, contextSize }: ModelRefused): string {
  if (code !== 'CONTEXT_LENGTH') return `The model cannot take this request: ${reason}`;
  // Anthropic's own wording: coding agents match on it to compact the conversation. The context must also hold one token of the reply.
  return contextSize !== undefined && promptTokens >= contextSize
    ? `prompt is too long: ${promptTokens} tokens > ${contextSize - 1} maximum`
    : `prompt is too long: ${reason}`;
}
