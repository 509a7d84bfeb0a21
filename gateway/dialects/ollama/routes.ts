import type { Checked, Serve } from '#gateway/http/router.ts';
import { serveCompletion, type StreamingContext } from '#gateway/inference/completion.ts';
import { sendWhole } from '#gateway/inference/http-reply.ts';
import type { EndpointCall } from '#gateway/inference/intake.ts';

import { isLoadRequest, loadWhole, ollamaDialect } from './completions.ts';
import { embeddingsWhole, embedWhole } from './embeddings.ts';
import { withLowerCaseFields } from './field-case.ts';
import { loadedList, modelDescription, pullStatus, tagList } from './models.ts';
import { withOptionsInPlace } from './request.ts';

/** The release of Ollama whose API the grid follows. Clients compare it with the oldest one that they support. */
const OLLAMA_VERSION = '0.24.0';

/** Registers Ollama's API. */
export function ollamaRoutes(serve: Serve, context: StreamingContext): void {
  const { args } = context;
  const callOf = ({ by, body, request }: Checked<'POST /api/chat'>): EndpointCall => ({
    by,
    body: withLowerCaseFields(body),
    requestId: request.id,
  });
  serve('GET /api/version', () => ({ version: OLLAMA_VERSION }));
  serve('GET /api/tags', ({ by }) => tagList(context, by));
  serve('GET /api/ps', ({ by }) => loadedList(context, by));
  serve('POST /api/show', ({ body, by }) => modelDescription(context, by, withLowerCaseFields(body)));
  // One line is both a whole response and a stream.
  serve('POST /api/pull', async (checked) => {
    const { by, body } = callOf(checked);
    return checked.reply.type('application/json').send(`${JSON.stringify(await pullStatus(context, by, body))}\n`);
  });
  for (const endpoint of ['chat', 'generate'] as const) {
    serve(`POST /api/${endpoint}`, async (checked) => {
      const sent = callOf(checked);
      const call = { ...sent, body: withOptionsInPlace(sent.body) };
      if (isLoadRequest(endpoint, call.body)) return sendWhole(checked.reply, await loadWhole(context, endpoint, call));
      return serveCompletion(context, ollamaDialect(endpoint, call.body, args.host.clock), call, checked.reply);
    });
  }
  serve('POST /api/embed', async (checked) => sendWhole(checked.reply, await embedWhole(context, callOf(checked))));
  serve('POST /api/embeddings', async (checked) => sendWhole(checked.reply, await embeddingsWhole(context, callOf(checked))));
}
