import type { Dialect } from '#gateway/inference/dialect.ts';

import { anthropicError } from './errors.ts';
import { type MessageFormat, MessageWriter } from './message-writer.ts';
import { parseMessageRequest } from './request.ts';
import { eventsOf, streamStateOf } from './stream-events.ts';

/** `POST /v1/messages`. */
export const messagesDialect: Dialect = {
  formatError: anthropicError,
  parse(call, { newSeed, images }) {
    const { request, stream, ignored, schemaNotes, response } = parseMessageRequest(call.body, newSeed, images);
    const format: MessageFormat = { ...response, id: `msg_${call.requestId}` };
    return {
      id: format.id,
      model: format.model,
      requests: [request],
      n: 1,
      quorum: 1,
      tier: 'default',
      stream,
      ignored,
      schemaNotes,
      renderBody() {
        const writer = new MessageWriter(format);
        return {
          text: (_index, text) => void writer.text(text),
          finished: (_index, reason) => void writer.finished(reason),
          body: (usage) => writer.message(usage),
        };
      },
      renderEvents: () => eventsOf(format),
      resumeState: (_index, keepMs) => streamStateOf(format, keepMs),
    };
  },
};
