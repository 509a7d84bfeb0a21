import type { Serve } from '#gateway/http/router.ts';
import { serveCompletion, type StreamingContext } from '#gateway/inference/completion.ts';
import { sendWhole } from '#gateway/inference/http-reply.ts';

import { countTokens } from './count-tokens.ts';
import { messagesDialect } from './messages.ts';

/** Registers Anthropic's Messages API. */
export function anthropicRoutes(serve: Serve, context: StreamingContext): void {
  serve('POST /v1/messages', ({ body, by, request, reply }) => {
    return serveCompletion(context, messagesDialect, { by, body, requestId: request.id }, reply);
  });
  serve('POST /v1/messages/count_tokens', async ({ body, by, request, reply }) => {
    return sendWhole(reply, await countTokens(context, { by, body, requestId: request.id }));
  });
}
