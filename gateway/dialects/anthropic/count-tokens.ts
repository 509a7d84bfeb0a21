import type { Whole } from '#gateway/inference/http-reply.ts';
import type { EndpointCall, InferenceContext } from '#gateway/inference/intake.ts';
import { admitConversation, promptWork, startTokenizer } from '#gateway/inference/prompt-tokens.ts';

import { anthropicError } from './errors.ts';
import { parseCountRequest } from './request.ts';

/** `POST /v1/messages/count_tokens`. */
export async function countTokens(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  return startTokenizer(context, call, {
    ...promptWork(await admitConversation(context, call, parseCountRequest)),
    render: ({ tokens }) => tokens && { input_tokens: tokens.length },
    formatError: (error) => anthropicError(error, call.requestId),
  });
}
