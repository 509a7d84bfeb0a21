import type { TaskValues } from '#actors/generation/generation-sink.ts';
import { hasImages, type ImageInput } from '#contract/inference/chat-image.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { GridError } from '#runtime/errors.ts';

import { withChatSettings } from './chat-settings.ts';
import type { HttpReply } from './dialect.ts';
import type { Whole } from './http-reply.ts';
import { admitAndParse, type EndpointCall, findModel, type InferenceContext, NamedBody } from './intake.ts';
import { refuse } from './request/bad-request.ts';
import { promptTask, startTask } from './task.ts';

/** The endpoints that run a model's chat template or tokenizer, and generate nothing. */

export interface TokenizerWork {
  readonly model: string;
  readonly task: ModelTask;
  readonly ignored: readonly string[];
  /** The response; undefined if the values lack the result. */
  readonly render: (values: TaskValues) => object | undefined;
  readonly formatError: (error: unknown) => HttpReply;
}

/** As `admitAndParse`, but also tells `parse` whether the model reads images. If it does not, a note replaces each earlier one. */
export function admitConversation<T>(
  context: InferenceContext,
  call: EndpointCall,
  parse: (body: unknown, images?: ImageInput) => T,
): Promise<T> {
  return admitAndParse(context, call, async (body) => {
    const named = NamedBody.safeParse(body).data;
    return parse(body, named && (await findModel(context, call.by, named.model))?.images);
  });
}

/** The task for the tokens of a request's prompt. @throws BadChatRequest for images, whose tokens only a completion counts */
export function promptWork(
  { model, request, ignored }: Pick<TokenizerWork, 'model' | 'ignored'> & { readonly request: GenerationRequest },
  field = 'messages',
): Pick<TokenizerWork, 'model' | 'task' | 'ignored'> {
  if (hasImages(request)) refuse(field, 'images cannot be tokenized; leave them out, or read the usage of a completion with one token');
  return { model, task: promptTask(request), ignored };
}

/** @throws as `startTask` */
export async function startTokenizer(
  context: InferenceContext,
  call: EndpointCall,
  { render, task, ...work }: TokenizerWork,
): Promise<Whole> {
  let body: object | undefined;
  return startTask(context, call, {
    ...work,
    task:
      task.kind === 'tokenize-prompt'
        ? { ...task, request: withChatSettings(task.request, await findModel(context, call.by, work.model)) }
        : task,
    tier: 'default',
    values: (values) => void (body = render(values)),
    render: () =>
      body === undefined ? work.formatError(new GridError('MODEL_FAILED', 'the device returned no result')) : { status: 200, body },
  });
}
