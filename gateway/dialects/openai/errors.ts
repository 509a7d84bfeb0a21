import { RateLimited } from '#gateway/inference/admission.ts';
import { describeError, ModelRefused } from '#gateway/inference/errors.ts';
import { BadChatRequest } from '#gateway/inference/request/bad-request.ts';

export { BadChatRequest, refuse } from '#gateway/inference/request/bad-request.ts';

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

/** OpenAI's codes for the errors that have one there. Other errors keep the grid's code, in lower case. */
const CODES: Readonly<Record<string, string>> = {
  UNAUTHENTICATED: 'invalid_api_key',
  FORBIDDEN: 'permission_denied',
  BUSY: 'rate_limit_exceeded',
  TOO_LARGE: 'request_too_large',
  INTERNAL: 'internal_error',
};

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
export function openAiError(error: unknown, requestId: string, promptField = 'messages', ifTooLong = ''): OpenAiErrorReply {
  if (error instanceof ModelRefused) return refusalOf(error, promptField, ifTooLong);
  if (error instanceof RateLimited && error.admission.limit === 'budget') return reply(429, 'insufficient_quota', error.message);
  if (error instanceof BadChatRequest) return reply(400, error.openAiCode, error.message, error.path ?? null);
  const { status, code, message, path } = describeError(error, requestId);
  if (code === 'NOT_FOUND') return reply(404, path === 'model' ? 'model_not_found' : 'not_found', message, path);
  return reply(status, CODES[code] ?? code.toLowerCase(), message, path);
}

function refusalOf(
  { failure: { code, reason, promptTokens }, contextSize, isList }: ModelRefused,
  param: string,
  ifTooLong: string,
): OpenAiErrorReply {
  if (code === 'CONTEXT_LENGTH') {
    // An upstream's refusal has no token count.
    const found =
      isList || promptTokens === 0 ? reason.replace(/(?<![.?!])$/, '.') : `However, your ${param} resulted in ${promptTokens} tokens.`;
    const text = `This model's maximum context length is ${contextSize === undefined ? 'exceeded' : `${contextSize} tokens`}. ${found} Please reduce the length of the ${param}${ifTooLong}.`;
    return reply(400, 'context_length_exceeded', text, param);
  }
  if (code === 'CONTENT_FILTER') return reply(400, 'content_filter', reason, param);
  if (code === 'GRAMMAR') return reply(400, 'invalid_schema', `The schema cannot be enforced: ${reason}`, 'response_format');
  if (code === 'UNSUPPORTED')
    // Some engines already use this prefix.
    return reply(400, 'unsupported_parameter', `The model cannot do this: ${reason.replace(/^The model cannot do this: /, '')}`);
  return reply(400, 'invalid_prompt', `The model cannot take this request: ${reason.replace(/\.$/, '')}.`, param);
}
