import type { Dialect } from '#gateway/inference/dialect.ts';
import { tierFor } from '#gateway/inference/tier.ts';

import { usageOf } from './chunks.ts';
import { TextChoice, textCompletion } from './completion-objects.ts';
import { openAiError, type OpenAiErrorReply } from './errors.ts';
import { parseCompletionRequest } from './schema-others.ts';
import { type ChoiceFormat, eventsOf, streamStateOf } from './stream-events.ts';

const formatError = (error: unknown, requestId: string): OpenAiErrorReply => openAiError(error, requestId, 'prompt');

/** `POST /v1/completions`. */
export const textDialect: Dialect = {
  formatError,
  parse(call, { created, newSeed }) {
    const parsed = parseCompletionRequest(call.body, newSeed);
    const { model, requests, n, quorum, stream, logprobs, echoes, scoring, ignored, includeUsage: withUsage } = parsed;
    const id = `cmpl-${call.requestId}`;
    const tier = tierFor(call, parsed.tier);
    const count = requests.length * n;
    const echoOf = (index: number): string => echoes[Math.floor(index / n)] ?? '';
    const formatOf = (index: number): ChoiceFormat => {
      return { kind: 'text', id, created, tier, choice: { index, of: count, n }, withUsage, logprobs, echo: echoOf(index) };
    };
    return {
      id,
      model,
      requests,
      n,
      quorum,
      tier,
      stream,
      ignored,
      scoring,
      renderBody() {
        const choices = Array.from({ length: count }, (_, index) => new TextChoice(index, { logprobs, echo: echoOf(index) }));
        return {
          text: (index, text, likelihoods) => choices[index]?.text(text, likelihoods),
          finished: (index, reason) => choices[index]?.finished(reason),
          body: (usage) => textCompletion({ id, created, model }, choices, usageOf(usage)),
        };
      },
      renderEvents: (index) => eventsOf(formatOf(index), model, (error) => formatError(error, call.requestId)),
      resumeState: (index, keepMs) => streamStateOf(formatOf(index), keepMs),
    };
  },
};
