import type { z } from 'zod';

import { unsupportedParameter } from '#gateway/inference/request/bad-request.ts';
import { lenientParser, type ParsedBody } from '#gateway/inference/request/lenient-parser.ts';
import { LEAVE_OUT, type RefusedFields, refusing, SAMPLERS } from '#gateway/inference/request/refused-fields.ts';
import { paramOf } from '#gateway/inference/request/schema-errors.ts';

/**
 * Parses the body of every OpenAI endpoint. Clients add their own fields and those of other servers, so an unknown field is ignored and
 * reported. It is refused if OpenAI, vLLM, llama.cpp or Ollama define it, and it would change the answer.
 */

const USE_TOOLS = "Use 'tools' and 'tool_calls'.";
const NO_EXPIRY = 'Files do not expire; delete them with DELETE /v1/files/ID.';
const OWN_TEMPLATE = "The grid applies the model's own chat template; send a prompt of your own to /v1/completions.";
const USE_LIMITS = "A completion ends at the model's end token, at a string in 'stop', or at 'max_tokens'.";

const REFUSED: RefusedFields = {
  ...SAMPLERS,
  ...refusing('functions messages[].function_call', USE_TOOLS),
  function_call: [USE_TOOLS, ['none', 'auto']],
  ...refusing('audio messages[].audio', 'Chat has no audio here; send a recording to /v1/audio/transcriptions.'),
  'messages[].images': ["Send images as content parts of the type 'image_url'."],
  moderation: ['The grid does not moderate content.'],
  web_search_options: ['The grid does not search the web; offer a function that does.', []],
  ...refusing(
    'grammar json_schema format structured_outputs structural_tag guided_json guided_regex guided_choice guided_grammar',
    "Send a chat request whose 'response_format' has a JSON Schema.",
  ),
  ...refusing('chat_template continue_final_message echo', OWN_TEMPLATE),
  ...refusing('add_generation_prompt', OWN_TEMPLATE, [true]),
  ...refusing('bad_words allowed_token_ids logits_processors', "Use 'logit_bias' with the ids from /v1/tokenize."),
  ...refusing('ignore_eos min_tokens stop_token_ids include_stop_str_in_output repetition_detection n_indent', USE_LIMITS),
  ...refusing('n_predict num_predict t_max_predict_ms', USE_LIMITS, [-1]),
  ...refusing('n_probs post_sampling_probs logprob_token_ids', "Use 'logprobs'."),
  prompt_logprobs: ["Use /v1/completions with 'echo' and 'logprobs'.", []],
  ...refusing(
    'return_tokens return_token_ids return_tokens_as_token_ids return_prompt_text',
    'Use /v1/tokenize or /v1/apply-template for the tokens or the text of a prompt.',
  ),
  ...refusing('n_cmpl best_of', "Use 'n'.", [1]),
  lora: ['Pull the adapter as a model with --base, and name that model.'],
  ...refusing('use_beam_search watermarking vllm_xargs prompt_embeds preserved_tokens reasoning_budget_message', LEAVE_OUT),
  ...refusing('mm_processor_kwargs media_io_kwargs mm_payload', LEAVE_OUT),
  skip_special_tokens: [LEAVE_OUT, [true]],
  reasoning_format: ["Reasoning is always returned in 'reasoning_content'.", ['auto', 'deepseek']],
  truncate_prompt_tokens: ['The grid does not truncate this input; shorten it.', [-1]],
  conversation: ["This grid does not store conversations: set 'previous_response_id', or send the whole conversation."],
  output_expires_after: [NO_EXPIRY],
};

/**
 * @param alsoRefused the endpoint's own additions to `REFUSED`
 * @returns a parser that throws BadChatRequest, naming the first field that is invalid or refused
 */
export function bodyParser<S extends z.ZodObject<z.core.$ZodLooseShape, z.core.$strict>>(
  schema: S,
  alsoRefused: RefusedFields = {},
): (body: unknown) => ParsedBody<z.output<S>> {
  return lenientParser(schema, { ...REFUSED, ...alsoRefused });
}

/** The fields of an upload besides its file and purpose. @throws BadChatRequest */
export function ignoredParts(names: readonly string[]): readonly string[] {
  const expiry = names.find((name) => name.startsWith('expires_after'));
  if (expiry !== undefined) throw unsupportedParameter(paramOf([expiry]), NO_EXPIRY);
  return names;
}
