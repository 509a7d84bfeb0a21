import type { FastifyRequest } from 'fastify';

import { isOllamaUrl } from './ollama/paths.ts';
import type { HttpReply } from '#gateway/inference/dialect.ts';

import { anthropicError } from './anthropic/errors.ts';
import { ollamaError } from './ollama/errors.ts';
import { openAiError } from './openai/errors.ts';

type Asked = Pick<FastifyRequest, 'url' | 'headers' | 'is404'>;

const MESSAGES_PATH = /^\/v1\/messages(?:[/?]|$)/;
const SHARED_PATH = /^\/v1\/(?:models|streams)(?:[/?]|$)/;

/** On a route that belongs to no single dialect (vendor API), the header that Anthropic's clients always send selects the format. */
export function wantsAnthropic({ url, headers, is404 }: Asked): boolean {
  return MESSAGES_PATH.test(url) || (headers['anthropic-version'] !== undefined && (is404 || SHARED_PATH.test(url)));
}

/** Formats any thrown value in the form of the request's dialect. */
export function dialectError(request: Asked, error: unknown, requestId: string): HttpReply {
  if (isOllamaUrl(request.url)) return ollamaError(error, requestId);
  return (wantsAnthropic(request) ? anthropicError : openAiError)(error, requestId);
}
