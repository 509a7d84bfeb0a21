import type { FastifyInstance, RouteHandlerMethod } from 'fastify';

import { withAliases } from '#gateway/inference/model-names.ts';
import { acceptMislabelledJson } from '#gateway/http/limits.ts';
import { authenticate, bearerOf, causeOf, callerOf, serverRefusal } from '#gateway/http/requests.ts';
import { completeWhole, serveCompletion, type StreamingContext } from '#gateway/inference/completion.ts';
import type { Dialect } from '#gateway/inference/dialect.ts';
import { retryHeaders, sendWhole } from '#gateway/inference/http-reply.ts';
import { requireModel } from '#gateway/inference/intake.ts';
import { streamRoutes } from '#gateway/inference/stream-routes.ts';
import { GridError } from '#runtime/errors.ts';

import { batchRoutes } from './batches/batch-routes.ts';
import { Batches } from './batches/batches.ts';
import { chatDialect } from './chat.ts';
import { modelList, modelObject } from './chunks.ts';
import { textDialect } from './completions.ts';
import { BadChatRequest, openAiError } from './errors.ts';
import { fileRoutes } from './files.ts';
import { allowOrigins } from './origins.ts';
import { KeptResponses } from './responses/kept-responses.ts';
import { responsesDialect } from './responses/responses.ts';
import { embeddingWhole, rerankWhole } from './tasks.ts';
import { detokenizeWhole, tokenizeWhole } from './tokenizer.ts';

const ASK = { timeoutMs: 5_000 };

/** Registers the OpenAI-compatible API. */
export function openaiRoutes(app: FastifyInstance, context: StreamingContext): void {
  const { args } = context;
  const { tenants, models, host, services } = args;
  const responses = new KeptResponses(host, args.keepAnswersMs);
  const serve =
    (dialect: Dialect): RouteHandlerMethod =>
    async (request, reply) => {
      const by = await callerOf(args, request);
      return serveCompletion(context, dialect, { by, body: request.body, requestId: request.id }, reply);
    };

  void app.register(async (scope) => {
    scope.addHook('onClose', async () => responses.close());
    allowOrigins(scope, args.allowedOrigins);
    acceptMislabelledJson(scope);
    scope.setErrorHandler(async (error, request, reply) => {
      const refused = serverRefusal(error);
      const known = refused && new GridError(refused.status === 413 ? 'TOO_LARGE' : 'BAD_REQUEST', refused.message);
      const answer = openAiError(known ?? (await causeOf(error, args)), request.id);
      if (answer.status === 500) services.log.error({ error, requestId: request.id }, 'openai request failed');
      await reply.code(answer.status).headers(retryHeaders(error, answer.status)).send(answer.body);
    });
    scope.addHook('onSend', (_request, reply, _payload, done) => {
      void reply.header('openai-processing-ms', String(Math.round(reply.elapsedTime)));
      done();
    });

    scope.get('/v1/models', async (request) => {
      const by = await authenticate(tenants, bearerOf(request));
      const list = withAliases(await models.names(undefined, ASK), by);
      return modelList(list.map(([name, { model, createdAt }]) => modelObject(name, Math.floor(createdAt / 1_000), model.contextSize)));
    });

    // Not every client encodes the slash of a name.
    scope.get<{ Params: { '*': string } }>('/v1/models/*', async (request) => {
      const by = await authenticate(tenants, bearerOf(request));
      const { '*': model } = request.params;
      const found = await requireModel(context, by, model);
      return modelObject(model, Math.floor(found.createdAt / 1_000), found.model.contextSize);
    });

    scope.post('/v1/chat/completions', serve(chatDialect));
    scope.post('/v1/completions', serve(textDialect));
    scope.post('/v1/responses', serve(responsesDialect(responses)));

    scope.get<{ Params: { id: string }; Querystring: { stream?: string } }>('/v1/responses/:id', async (request) => {
      const by = await authenticate(tenants, bearerOf(request));
      const { id } = request.params;
      // OpenAI's client would take a whole answer for a stream without events.
      if (request.query.stream === 'true')
        throw new BadChatRequest(
          'unsupported_value',
          'stream',
          "Unsupported value: 'stream' is false for an answer that is over: ask for all of it.",
        );
      const kept = responses.find(id, by.keyId);
      if (kept === null) throw new GridError('NOT_FOUND', `Response with id '${id}' not found.`);
      return kept.response;
    });

    scope.delete<{ Params: { id: string } }>('/v1/responses/:id', async (request) => {
      const by = await authenticate(tenants, bearerOf(request));
      const { id } = request.params;
      if (!responses.forget(id, by.keyId)) throw new GridError('NOT_FOUND', `Response with id '${id}' not found.`);
      return { id, object: 'response', deleted: true };
    });

    for (const [path, whole] of [
      ['/v1/embeddings', embeddingWhole],
      ['/v1/rerank', rerankWhole],
      ['/v1/tokenize', tokenizeWhole],
      ['/v1/detokenize', detokenizeWhole],
    ] as const) {
      scope.post(path, async (request, reply) => {
        const by = await callerOf(args, request);
        return sendWhole(reply, await whole(context, { by, body: request.body, requestId: request.id }));
      });
    }

    streamRoutes(scope, context);
    fileRoutes(scope, context);
    const batches = new Batches(context, {
      '/v1/chat/completions': (shared, call) => completeWhole(shared, chatDialect, call),
      '/v1/completions': (shared, call) => completeWhole(shared, textDialect, call),
      '/v1/embeddings': embeddingWhole,
      '/v1/rerank': rerankWhole,
    });
    batchRoutes(scope, context, batches);
    scope.addHook('onListen', async () => batches.hold());
    scope.addHook('onClose', async () => batches.close());
  });
}
