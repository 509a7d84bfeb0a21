import type { FastifyInstance } from 'fastify';

import type { Checked, Serve } from '#gateway/http/router.ts';
import { completeWhole, serveCompletion, type StreamingContext } from '#gateway/inference/completion.ts';
import type { Dialect } from '#gateway/inference/dialect.ts';
import { sendWhole, type Whole } from '#gateway/inference/http-reply.ts';
import type { EndpointCall, InferenceContext } from '#gateway/inference/intake.ts';
import { GridError } from '#runtime/errors.ts';

import { applyTemplateWhole } from './apply-template.ts';
import { batchRoutes } from './batches/batch-routes.ts';
import { Batches } from './batches/batches.ts';
import { chatDialect } from './chat.ts';
import { textDialect } from './completions.ts';
import { BadChatRequest } from './errors.ts';
import { fileRoutes } from './files.ts';
import { compactionDialect } from './responses/compaction.ts';
import { inputTokensWhole } from './responses/input-tokens.ts';
import { KeptResponses } from './responses/kept-responses.ts';
import { responsesDialect } from './responses/responses.ts';
import { embeddingWhole, rerankWhole, scoreWhole } from './tasks.ts';
import { detokenizeWhole, tokenizeWhole } from './tokenizer.ts';

/** Registers the OpenAI-compatible API. The routes that it shares with other dialects are in `../routes.ts`. */
export function openaiRoutes(app: FastifyInstance, serve: Serve, context: StreamingContext): void {
  const { args } = context;
  const responses = new KeptResponses(args.host, args.keepAnswersMs);
  const complete =
    (dialect: Dialect) =>
    ({ by, body, request, reply }: Checked<'POST /v1/completions'>) =>
      serveCompletion(context, dialect, { by, body, requestId: request.id }, reply);

  app.addHook('onClose', async () => responses.close());
  serve('POST /v1/chat/completions', complete(chatDialect));
  serve('POST /v1/completions', complete(textDialect));
  serve('POST /v1/responses', complete(responsesDialect(responses)));

  serve('GET /v1/responses/:id', ({ params: { id }, query, by }) => {
    // OpenAI's client would read a JSON response as a stream without events.
    if (query['stream'] === 'true')
      throw new BadChatRequest(
        'unsupported_value',
        'stream',
        "Unsupported value: 'stream' is false for a finished response: request the whole response.",
      );
    const kept = responses.find(id, by.keyId);
    if (kept === null) throw new GridError('NOT_FOUND', `Response with id '${id}' not found.`);
    return kept.response;
  });

  serve('DELETE /v1/responses/:id', ({ params: { id }, by }) => {
    if (!responses.forget(id, by.keyId)) throw new GridError('NOT_FOUND', `Response with id '${id}' not found.`);
    return { id, object: 'response', deleted: true };
  });

  const compactWhole = (shared: InferenceContext, call: EndpointCall): Promise<Whole> =>
    completeWhole(shared, compactionDialect(responses), call);
  const countWhole = (shared: InferenceContext, call: EndpointCall): Promise<Whole> => inputTokensWhole(shared, call, responses);
  for (const [path, whole] of [
    ['/v1/responses/compact', compactWhole],
    ['/v1/responses/input_tokens', countWhole],
    ['/v1/embeddings', embeddingWhole],
    ['/v1/rerank', rerankWhole],
    ['/v1/score', scoreWhole],
    ['/v1/tokenize', tokenizeWhole],
    ['/v1/detokenize', detokenizeWhole],
    ['/v1/apply-template', applyTemplateWhole],
  ] as const) {
    serve(`POST ${path}`, async ({ body, by, request, reply }) => {
      return sendWhole(reply, await whole(context, { by, body, requestId: request.id }));
    });
  }

  fileRoutes(app, context);
  const batches = new Batches(context, {
    '/v1/chat/completions': (shared, call) => completeWhole(shared, chatDialect, call),
    '/v1/completions': (shared, call) => completeWhole(shared, textDialect, call),
    '/v1/responses': (shared, call) => completeWhole(shared, responsesDialect(responses), call),
    '/v1/embeddings': embeddingWhole,
    '/v1/rerank': rerankWhole,
  });
  batchRoutes(serve, context, batches);
  app.addHook('onListen', async () => batches.hold());
  app.addHook('onClose', async () => batches.close());
}
