import { describe, expect, it } from 'vitest';

import { anthropicError } from '#gateway/dialects/anthropic/errors.ts';
import { RateLimited } from '#gateway/inference/admission.ts';
import { ModelRefused, modelNotFound } from '#gateway/inference/errors.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';

const limited = new RateLimited('slow down', { allowed: false, retryAfterMs: 1, limit: 'requests', headers: {} });
const tooLong = new ModelRefused({ code: 'CONTEXT_LENGTH', reason: '', promptTokens: 4_096 }, 4_096);

describe('an error of the Messages API', () => {
  it.each([
    [400, 'invalid_request_error', 'prompt is too long: 4096 tokens > 4095 maximum', tooLong],
    [401, 'authentication_error', 'no key: send one', new GridError('UNAUTHENTICATED', 'no key', { fix: 'send one' })],
    [403, 'permission_error', 'not yours', new GridError('FORBIDDEN', 'not yours')],
    [404, 'not_found_error', "The model 'm' does not exist", modelNotFound('m')],
    [413, 'request_too_large', 'too large', new GridError('TOO_LARGE', 'too large')],
    [429, 'rate_limit_error', 'slow down', limited],
    [500, 'api_error', 'The request id is r1', new TypeError('secret')],
    [503, 'api_error', 'crashed', new GridError('MODEL_FAILED', 'crashed')],
    [529, 'overloaded_error', 'the queue is full', new GridError('BUSY', 'the queue is full')],
    [529, 'overloaded_error', 'Try again', new Refusal('ASK_TIMEOUT', 'secret')],
  ])('has status %i and type %s, and says "%s"', (status, type, message, thrown) => {
    const reply = anthropicError(thrown, 'r1');
    const error = { type, message: expect.stringContaining(message) as string };
    expect(reply).toEqual({ status, body: { type: 'error', error, request_id: 'r1' } });
    expect(JSON.stringify(reply)).not.toContain('secret');
  });
});
