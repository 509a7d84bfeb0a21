import type { Whole } from '#gateway/inference/http-reply.ts';
import type { EndpointCall, InferenceContext } from '#gateway/inference/intake.ts';
import { admitConversation, promptWork, startTokenizer } from '#gateway/inference/prompt-tokens.ts';

import { openAiError } from '../errors.ts';
import type { KeptResponses } from './kept-responses.ts';
import { parseResponsesRequest } from './schema-responses.ts';

/** `POST /v1/responses/input_tokens`: the length of the prompt that `POST /v1/responses` would give the model for the same body. */
export async function inputTokensWhole(context: InferenceContext, call: EndpointCall, responses: KeptResponses): Promise<Whole> {
  const { chat, ignored } = await admitConversation(context, call, (body, images) =>
    parseResponsesRequest(body, () => 0, responses.of(call.by.keyId), images),
  );
  return startTokenizer(context, call, {
    ...promptWork({ ...chat, ignored }, 'input'),
    render: ({ tokens }) => tokens && { object: 'response.input_tokens', input_tokens: tokens.length },
    formatError: (error) => openAiError(error, call.requestId, 'input'),
  });
}
