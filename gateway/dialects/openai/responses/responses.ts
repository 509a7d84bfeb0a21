import type { Dialect } from '#gateway/inference/dialect.ts';
import type { ReplyUsage } from '#gateway/inference/reply.ts';
import { tierFor } from '#gateway/inference/tier.ts';

import { openAiError, type OpenAiErrorReply } from '../errors.ts';
import { ONLY_CHOICE, responseEvents, responseWriterOf, streamStateOf } from '../stream-events.ts';
import { itemsOf } from './conversation-items.ts';
import type { KeptResponses } from './kept-responses.ts';
import { parseResponsesRequest } from './schema-responses.ts';

const formatError = (error: unknown, requestId: string): OpenAiErrorReply => openAiError(error, requestId, 'input');

/** `POST /v1/responses`. Finished responses are stored in `responses`, where later requests can refer to them. */
export function responsesDialect(responses: KeptResponses): Dialect {
  return {
    formatError,
    parse(call, { created, newSeed, images, sampling: { temperature, topP } = {} }) {
      const { body, requestId } = call;
      const { keyId } = call.by;
      const {
        chat,
        conversation: _conversation,
        added,
        ignored,
        echo: given,
        ...form
      } = parseResponsesRequest(body, newSeed, responses.of(keyId), images);
      const { model, request, quorum, stream, calls, customTools } = chat;
      const tier = tierFor(call, chat.tier);
      const id = `resp_${requestId.replaceAll('-', '')}`;
      const echo = { ...given, ...(temperature !== undefined && { temperature }), ...(topP !== undefined && { top_p: topP }) };
      const format = {
        kind: 'response',
        id,
        created,
        tier,
        choice: ONLY_CHOICE,
        thoughts: true,
        calls,
        customTools,
        echo,
        ...form,
      } as const;
      const writer = responseWriterOf(format, model);

      /** Returns the complete response, and stores it if the request allows that. */
      function finish(usage: ReplyUsage): object {
        const response = writer.whole(usage);
        // A batch's responses are not stored, because thousands of them would evict the stored conversations.
        if (added === null || call.isOfBatch === true) return response;
        const output = itemsOf(response.output);
        // An agent can return anything, such as a text that is too long for a later request.
        if (output === undefined) return response;
        responses.keep({ id, keyId, exchange: { previous: added.previous, items: [...added.items, ...output] }, response });
        return response;
      }

      return {
        id,
        model,
        requests: [request],
        n: 1,
        quorum,
        tier,
        stream,
        ignored,
        schemaNotes: chat.schemaNotes,
        // The stored responses that the request refers to are not in its body.
        prompt: { messages: request.messages, toolUse: request.toolUse },
        renderBody: () => ({
          text: (_index, text) => void writer.text(text),
          finished: (_index, reason) => void writer.finished(reason),
          body: finish,
        }),
        renderEvents: () => ({
          ...responseEvents(writer, (error) => formatError(error, requestId)),
          end(usage) {
            finish(usage);
            return writer.end(usage);
          },
        }),
        resumeState: (_index, keepMs) => streamStateOf(format, keepMs),
      };
    },
  };
}
