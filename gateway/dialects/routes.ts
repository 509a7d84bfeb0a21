import type { FastifyInstance, FastifyReply } from 'fastify';

import { ASK } from '#actors/ask-deadlines.ts';
import { acceptModelJson } from '#gateway/http/limits.ts';
import { allowOrigins } from '#gateway/http/origins.ts';
import { causeOf, serverRefusal } from '#gateway/http/requests.ts';
import { createRouter, type Serve } from '#gateway/http/router.ts';
import type { StreamingContext } from '#gateway/inference/completion.ts';
import type { StreamResumer } from '#gateway/inference/dialect.ts';
import { retryHeaders } from '#gateway/inference/http-reply.ts';
import { requireModel } from '#gateway/inference/intake.ts';
import { withAliases } from '#gateway/inference/model-names.ts';
import { streamRoutes } from '#gateway/inference/stream-routes.ts';
import type { Transcriber } from '#gateway/transcription/transcriber.ts';
import { GridError } from '#runtime/errors.ts';

import { modelInfo, modelPage } from './anthropic/models.ts';
import { anthropicRoutes } from './anthropic/routes.ts';
import { resumeAnthropicStream } from './anthropic/stream-events.ts';
import { dialectError, wantsAnthropic } from './errors.ts';
import { ollamaRoutes } from './ollama/routes.ts';
import { audioRoutes } from './openai/audio.ts';
import { modelList, modelObject } from './openai/models.ts';
import { openaiRoutes } from './openai/routes.ts';
import { resumeOpenAiStream } from './openai/stream-events.ts';

/** The model API: the routes of each dialect (OpenAI, Anthropic and Ollama), and those that they share. */

/** Sends any thrown value in the form of the request's dialect. */
export function sendDialectError(reply: FastifyReply, error: unknown): FastifyReply {
  const { request } = reply;
  const { status, body } = dialectError(request, error, request.id);
  if (wantsAnthropic(request)) void reply.header('request-id', request.id);
  return reply.code(status).headers(retryHeaders(error, status)).send(body);
}

export const resumeStream: StreamResumer = (state, model) => resumeOpenAiStream(state, model) ?? resumeAnthropicStream(state);

export function dialectRoutes(app: FastifyInstance, context: StreamingContext, transcriber: Transcriber): void {
  const { args } = context;
  void app.register(async (scope) => {
    const serve = createRouter(scope, args);
    allowOrigins(scope, serve, args.allowedOrigins);
    acceptModelJson(scope);
    scope.addHook('onRequest', (request, reply, done) => {
      // On the raw response, because most responses bypass Fastify.
      if (wantsAnthropic(request)) reply.raw.setHeader('request-id', request.id);
      done();
    });
    scope.addHook('onSend', (_request, reply, _payload, done) => {
      void reply.header('openai-processing-ms', String(Math.round(reply.elapsedTime)));
      done();
    });
    scope.setErrorHandler(async (error, request, reply) => {
      const refused = serverRefusal(error);
      const known = refused && new GridError(refused.status === 413 ? 'TOO_LARGE' : 'BAD_REQUEST', refused.message);
      await sendDialectError(reply, known ?? (await causeOf(error, args)));
      if (reply.statusCode === 500) args.services.log.error({ error, requestId: request.id }, 'model API request failed');
    });
    modelRoutes(serve, context);
    streamRoutes(serve, context);
    openaiRoutes(scope, serve, context);
    audioRoutes(scope, serve, context, transcriber);
    anthropicRoutes(serve, context);
    ollamaRoutes(serve, context);
  });
}

function modelRoutes(serve: Serve, context: StreamingContext): void {
  const { models } = context.args;
  serve('GET /v1/models', async ({ query, by, request }) => {
    const list = withAliases(await models.names(undefined, ASK), by);
    if (wantsAnthropic(request)) return modelPage(list, query);
    return modelList(list.map(([name, found]) => modelObject(name, found)));
  });

  // Not every client percent-encodes the slash in a model name.
  serve('GET /v1/models/*', async ({ params: { '*': model }, by, request }) => {
    const found = await requireModel(context, by, model);
    return wantsAnthropic(request) ? modelInfo(model, found) : modelObject(model, found);
  });
}
