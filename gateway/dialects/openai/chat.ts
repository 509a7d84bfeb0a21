import type { Dialect } from '#gateway/inference/dialect.ts';
import { tierFor } from '#gateway/inference/tier.ts';

import { chatCompletion, usageOf, WholeChoice } from './chunks.ts';
import { openAiError, type OpenAiErrorReply } from './errors.ts';
import { parseChatRequest } from './schema.ts';
import { type ChoiceFormat, eventsOf, readingOf, streamStateOf } from './stream-events.ts';

const formatError = (error: unknown, requestId: string): OpenAiErrorReply => openAiError(error, requestId, 'messages');

/** `POST /v1/chat/completions`. */
export const chatDialect: Dialect = {
  formatError,
  parse(call, { created, newSeed, modelHash, images }) {
    const parsed = parseChatRequest(call.body, newSeed, images);
    const { model, request, n, quorum, stream, calls, customTools, ignored, logprobs, includeUsage: withUsage } = parsed;
    const id = `chatcmpl-${call.requestId}`;
    const tier = tierFor(call, parsed.tier);
    const fingerprint = modelHash === undefined ? undefined : `fp_${modelHash.slice(0, 10)}`;
    const content = { calls, customTools, logprobs, thoughts: true } as const;
    const formatOf = (index: number): ChoiceFormat => {
      return { kind: 'chat', id, created, tier, fingerprint, choice: { index, of: n, n }, withUsage, ...content };
    };
    return {
      id,
      model,
      requests: [request],
      n,
      quorum,
      tier,
      stream,
      ignored,
      schemaNotes: parsed.schemaNotes,
      renderBody() {
        const reading = readingOf(id, content);
        const choices = Array.from({ length: n }, (_, index) => new WholeChoice(index, reading(index)));
        return {
          text: (index, text, likelihoods) => choices[index]?.text(text, likelihoods),
          finished: (index, reason) => choices[index]?.finished(reason),
          body: (usage) => chatCompletion({ id, created, model, tier, fingerprint }, choices, usageOf(usage)),
        };
      },
      renderEvents: (index) => eventsOf(formatOf(index), model, (error) => formatError(error, call.requestId)),
      resumeState: (index, keepMs) => streamStateOf(formatOf(index), keepMs),
    };
  },
};
