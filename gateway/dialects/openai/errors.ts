import { RateLimited } from '#gateway/inference/admission.ts';
import { ModelRefused } from '#gateway/inference/errors.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { asRefusal } from '#runtime/database/connection-errors.ts';
import { GridError, isListed, statusOf } from '#runtime/errors.ts';

/** Errors in OpenAI's format. Clients choose the error class by status and show `message`; programs check `code` and `param`. */
export interface OpenAiErrorBody {
  readonly error: {
    readonly message: string;
    readonly type: 'invalid_request_error' | 'rate_limit_error' | 'server_error';
    /** The offending field, as in `messages[0].content`. */
    readonly param: string | null;
    readonly code: string | null;
  };
}

export interface OpenAiErrorReply {
  readonly status: number;
  readonly body: OpenAiErrorBody;
}

/** A request that is wrong in itself. `openAiError` shows it as it is. */
export class BadChatRequest extends GridError {
  /** OpenAI's code for it. */
  readonly openAiCode: string;

  constructor(openAiCode: string, param: string, message: string) {
    super('BAD_REQUEST', message, param === '' ? {} : { path: param });
    this.openAiCode = openAiCode;
  }
}

/** @throws BadChatRequest */
export function refuse(param: string, why: string): never {
  throw new BadChatRequest('invalid_value', param, `Invalid value for '${param}': ${why}.`);
}

/** OpenAI's names for the refusals that have one there; the rest keep theirs, in lower case. */
const CODES: Readonly<Record<string, string>> = {
  UNAUTHENTICATED: 'invalid_api_key',
  FORBIDDEN: 'permission_denied',
  BUSY: 'rate_limit_exceeded',
  TOO_LARGE: 'request_too_large',
  INTERNAL: 'internal_error',
};

/** Refusals that indicate a defect, not a transient state. */
const DEFECTS = new Set(['INTERNAL', 'INSECURE_KEY', 'ACTOR_CRASHED']);

function typeOf(status: number): OpenAiErrorBody['error']['type'] {
  if (status === 429) return 'rate_limit_error';
  return status >= 500 ? 'server_error' : 'invalid_request_error';
}

function reply(status: number, code: string | null, message: string, param: string | null = null): OpenAiErrorReply {
  return { status, body: { error: { message, type: typeOf(status), param, code } } };
}

/**
 * Formats any thrown value. For a defect the client gets only the request id, which identifies the error in the log.
 *
 * @param promptField the request field that holds the prompt; a model's refusal names it
 */
export function openAiError(thrown: unknown, requestId: string, promptField = 'messages'): OpenAiErrorReply {
  const error = asRefusal(thrown);
  if (error instanceof ModelRefused) return refusalOf(error, promptField);
  if (error instanceof RateLimited && error.admission.limit === 'budget') return reply(429, 'insufficient_quota', error.message);
  if (error instanceof BadChatRequest) return reply(400, error.openAiCode, error.message, error.path ?? null);
  if (isListed(error) && statusOf(error) !== 500) {
    const message = error.fix === undefined ? error.message : `${error.message}${/[.!?]$/.test(error.message) ? '' : ':'} ${error.fix}`;
    if (error.code === 'NOT_FOUND')
      return reply(404, error.path === 'model' ? 'model_not_found' : 'not_found', message, error.path ?? null);
    return reply(statusOf(error), CODES[error.code] ?? error.code.toLowerCase(), message, error.path ?? null);
  }
  // The kernel's own refusals: a mailbox is full, a part is gone, an answer took too long. All of them pass.
  if (Refusal.is(error) && !DEFECTS.has(error.code))
    return reply(503, error.code.toLowerCase(), 'The grid could not serve this request right now. Try again.');
  return reply(500, 'internal_error', `The grid had an internal error. The request id is ${requestId}.`);
}

function refusalOf({ failure: { code, reason, promptTokens }, contextSize, isList }: ModelRefused, param: string): OpenAiErrorReply {
  if (code === 'CONTEXT_LENGTH') {
    // A server's refusal has no count of tokens.
    const found = isList || promptTokens === 0 ? reason : `However, your ${param} resulted in ${promptTokens} tokens.`;
    const text = `This model's maximum context length is ${contextSize} tokens. ${found} Please reduce the length of the ${param}.`;
    return reply(400, 'context_length_exceeded', text, param);
  }
  if (code === 'CONTENT_FILTER') return reply(400, 'content_filter', reason, param);
  if (code === 'GRAMMAR') return reply(400, 'invalid_schema', `The schema cannot be enforced: ${reason}`, 'response_format');
  if (code === 'UNSUPPORTED')
    // Some engines begin like this themselves.
    return reply(400, 'unsupported_parameter', `The model cannot do this: ${reason.replace(/^The model cannot do this: /, '')}`);
  return reply(400, 'invalid_prompt', `The model cannot take this request: ${reason}.`, param);
}
