import { hasImages } from '#contract/inference/chat-image.ts';
import type { HttpReply } from '#gateway/inference/dialect.ts';
import type { Whole } from '#gateway/inference/http-reply.ts';
import { admitAndParse, type Call, type InferenceContext } from '#gateway/inference/intake.ts';
import { promptTask, startTask } from '#gateway/inference/task.ts';
import { GridError } from '#runtime/errors.ts';

import { anthropicError } from './errors.ts';
import { parseCountRequest } from './request.ts';

/** `POST /v1/messages/count_tokens`. */
export async function countTokens(context: InferenceContext, call: Call): Promise<Whole> {
  const { model, request, ignored } = await admitAndParse(context, call, parseCountRequest);
  const formatError = (error: unknown): HttpReply => anthropicError(error, call.requestId);
  let count: number | undefined;
  return startTask(context, call, {
    model,
    tier: 'default',
    task: promptTask(request),
    ignored: hasImages(request) ? [...ignored, 'messages[].content[].type=image'] : ignored,
    values: ({ tokens }) => void (count = tokens?.length),
    render: () =>
      count === undefined
        ? formatError(new GridError('MODEL_FAILED', 'the device returned no result'))
        : { status: 200, body: { input_tokens: count } },
    formatError,
  });
}
