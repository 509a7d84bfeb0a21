import type { ModelTask } from '#contract/inference/model-task.ts';
import { followedBy, type Whole } from '#gateway/inference/http-reply.ts';
import type { EndpointCall, InferenceContext } from '#gateway/inference/intake.ts';
import { admitConversation, startTokenizer, type TokenizerWork } from '#gateway/inference/prompt-tokens.ts';

import { openAiError } from './errors.ts';
import { chatPromptWork } from './tokenizer.ts';

/** The tokens of an empty text are those that the model adds to any text. */
const EMPTY_TEXT: ModelTask = { kind: 'tokenize', text: '', controlTokens: false, addSpecial: true };

/**
 * `POST /v1/apply-template`: the text of the tokens that the model would read for a chat request. As in llama-server it lacks the begin
 * token, which `/v1/completions` adds again.
 */
export async function applyTemplateWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  const work = await admitConversation(context, call, chatPromptWork);
  const formatError: TokenizerWork['formatError'] = (error) => openAiError(error, call.requestId);
  const start = (task: ModelTask, render: TokenizerWork['render']): Promise<Whole> =>
    startTokenizer(context, call, { ...work, task, render, formatError });
  let prompt: readonly number[] = [];
  const first = await start(work.task, ({ tokens }) => tokens && (prompt = tokens));
  const second = followedBy(first, () =>
    start(EMPTY_TEXT, ({ tokens }) => tokens && (prompt = prompt.slice(tokens[0] === prompt[0] ? 1 : 0))),
  );
  return followedBy(second, () =>
    start({ kind: 'detokenize', tokens: [...prompt] }, ({ text }) => (text === undefined ? undefined : { prompt: text })),
  );
}
