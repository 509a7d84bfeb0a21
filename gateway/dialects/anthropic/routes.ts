import type { FastifyInstance, FastifyRequest } from 'fastify';

import { callerOf } from '#gateway/http/requests.ts';
import { serveCompletion, type StreamingContext } from '#gateway/inference/completion.ts';
import { sendWhole } from '#gateway/inference/http-reply.ts';
import type { Call } from '#gateway/inference/intake.ts';

import { countTokens } from './count-tokens.ts';
import { messagesDialect } from './messages.ts';

/** Registers Anthropic's Messages API. */
export function anthropicRoutes(scope: FastifyInstance, context: StreamingContext): void {
  const callOf = async (request: FastifyRequest): Promise<Call> => ({
    by: await callerOf(context.args, request),
    body: request.body,
    requestId: request.id,
  });
  scope.post('/v1/messages', async (request, reply) => serveCompletion(context, messagesDialect, await callOf(request), reply));
  scope.post('/v1/messages/count_tokens', async (request, reply) => sendWhole(reply, await countTokens(context, await callOf(request))));
}
